package dockerapi

var runRoutes = []route{}
