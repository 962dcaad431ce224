package docker

// Folders implements executor.Folders. It includes the engine's data root while the engine answers.
func (e *Executor) Folders() []string {
	folders := []string{e.dir, e.node.Volumes}
	e.engine.mu.Lock()
	defer e.engine.mu.Unlock()
	if known := e.engine.info; known != nil && known.root != "" {
		folders = append(folders, known.root)
	}
	return folders
}
