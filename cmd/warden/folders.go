package main

import (
	"warden"
	"warden/executor"
)

// Folders implements executor.Folders. The engine's disk counts only if the engine starts tasks.
func (b both) Folders() []string {
	folders := b.process.(executor.Folders).Folders()
	if b.starter(warden.KindImage) == b.docker {
		folders = append(folders, b.docker.(executor.Folders).Folders()...)
	}
	return folders
}
