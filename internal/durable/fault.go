package durable

// fault is the hook that SetFault has installed. It is guarded by the mutex writing.
var fault func(point string) error

// SetFault installs a hook for tests. Until undo is called, every WriteFile calls f before and
// after each step, with points such as "before create" and "after create". The steps are create,
// chmod, write, sync, rename and sync directory. An error from f simulates a crash at that point:
// WriteFile returns it at once and does not clean up. f must not call WriteFile.
func SetFault(f func(point string) error) (undo func()) {
	writing.Lock()
	defer writing.Unlock()
	fault = f
	return func() {
		writing.Lock()
		defer writing.Unlock()
		fault = nil
	}
}

// crash calls the test hook, if there is one. The caller must hold the mutex writing.
func crash(point string) error {
	if fault == nil {
		return nil
	}
	return fault(point)
}
