package rafttransport

// BoundCalls sets the maximum size of a call. It must be called before the first Serve.
func (t *Transport) BoundCalls(bytes int64) { t.callMax = bytes }
