package dockerapi

var systemRoutes = []route{
	{pattern: "GET /_ping", handle: ping, readOnly: true},
}

func ping(r *request) error {
	r.w.Write([]byte("OK"))
	return nil
}
