package executor

import (
	"context"
	"io"
)

// Copier is implemented by a Task whose files can be copied.
type Copier interface {
	// Copy copies files out of the task or into it. It can do exactly what a command of Execer
	// could do, but needs no program of the image. The task can forge the output.
	//
	// Errors: CodeNotFound if the path does not exist; CodeInvalid if the task's user may not read
	// or write a file, or the archive is malformed; and those of Execer.
	Copy(ctx context.Context, c Copy) error
}

// Copy is a request for Copier.Copy.
type Copy struct {
	Path string // absolute, in the task

	// From, unless it is nil, is a tar archive to unpack into the folder Path. It may be compressed
	// with gzip or bzip2. With ReplaceKind, a file may replace a folder, and a folder a file.
	From        io.Reader
	ReplaceKind bool

	// If From is nil, To gets one line of JSON that describes Path, like Docker's PathStat. Unless
	// StatOnly is set, a tar archive follows, whose root has the name of Path's last element.
	To       io.Writer
	StatOnly bool
}
