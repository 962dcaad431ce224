package executor

// Folders is implemented by executors that keep data in folders that may be on other disks than the
// node's state directory. The node reports such a disk when it runs short of space.
type Folders interface {
	// Folders returns the folders for volumes, images and the files of tasks. A folder need not
	// exist. Folders does not wait for an external service.
	Folders() []string
}
