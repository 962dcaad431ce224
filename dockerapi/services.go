package dockerapi

var serviceRoutes = []route{}
