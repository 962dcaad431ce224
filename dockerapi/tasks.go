package dockerapi

var taskRoutes = []route{}
