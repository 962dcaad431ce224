package dockerapi

var swarmRoutes = []route{}
