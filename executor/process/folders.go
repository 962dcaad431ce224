package process

// Folders implements executor.Folders.
func (e *Executor) Folders() []string { return []string{e.dir, e.node.Volumes} }
