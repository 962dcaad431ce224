package dockerapi

var containerRoutes = []route{}
