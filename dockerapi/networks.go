package dockerapi

var networkRoutes = []route{}
