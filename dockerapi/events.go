package dockerapi

var eventRoutes = []route{}
