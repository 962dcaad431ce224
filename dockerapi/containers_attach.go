package dockerapi

var streamRoutes = []route{}
