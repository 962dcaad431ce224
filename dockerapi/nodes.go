package dockerapi

var nodeRoutes = []route{}
