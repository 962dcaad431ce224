package dockerapi

var fileRoutes = []route{}
