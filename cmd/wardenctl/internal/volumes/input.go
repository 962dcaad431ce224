package volumes

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/clients/backupcmd"
	"warden/internal/durable"
)

// headBytes is how much of a pipe is read before any task is stopped. A block of bzip2 fits.
const headBytes = 1 << 20

// input is a file or a pipe whose head can be read several times.
type input struct {
	io.ReadCloser // returns what follows the head

	path    string
	file    *os.File // nil for a pipe
	isStdin bool
	head    []byte
}

// openInput opens a file, a named pipe or "-", and waits for its head. others lists the command's
// other file names.
func openInput(cmd *cobra.Command, path string, others []string) (in *input, err error) {
	if err := backupcmd.CheckPaths(path, others); err != nil {
		return nil, err
	}
	in = &input{path: path, isStdin: path == "-" || path == "/dev/stdin"}
	switch info, failed := os.Stat(path); {
	case in.isStdin && ui.TerminalOf(cmd.InOrStdin()) != nil:
		return nil, opt.Usage(cmd, "standard input is a terminal: name a file, or pipe an archive into the command")
	case path == "-":
		in.ReadCloser = relay(cmd.Context(), func() (io.ReadCloser, error) { return io.NopCloser(cmd.InOrStdin()), nil })
	case failed == nil && info.Mode()&fs.ModeNamedPipe != 0:
		in.ReadCloser = relay(cmd.Context(), func() (io.ReadCloser, error) { return os.Open(path) })
	default:
		if in.file, err = backupcmd.OpenFile(path, others); err != nil {
			return nil, err
		}
		in.ReadCloser = in.file
	}
	if in.head, err = io.ReadAll(io.LimitReader(in, headBytes)); err != nil {
		in.Close()
		if cmd.Context().Err() != nil {
			return nil, errUntouched
		}
		return nil, durable.InputError("reading "+in.name(), err)
	}
	return in, nil
}

// relay returns a reader of a pipe. Close and the end of ctx end a wait for the pipe's writer.
func relay(ctx context.Context, open func() (io.ReadCloser, error)) io.ReadCloser {
	r, w := io.Pipe()
	go func() { // ends with the pipe, or with the first data after r is closed
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()
		from, err := open()
		if err == nil {
			defer from.Close()
			_, err = io.Copy(w, from)
		}
		w.CloseWithError(err)
	}()
	return r
}

func (in *input) name() string {
	if in.isStdin {
		return "standard input"
	}
	return in.path
}

// all returns a reader from the start. A pipe can be read past its head only once.
func (in *input) all() io.Reader {
	if in.file != nil {
		return io.NewSectionReader(in.file, 0, 1<<62)
	}
	return io.MultiReader(bytes.NewReader(in.head), in)
}

// preview reads the head of an input.
type preview struct {
	head *bytes.Reader
	cut  bool // a read has failed only because the head has ended
}

func (in *input) preview() *preview { return &preview{head: bytes.NewReader(in.head)} }

func (p *preview) Read(b []byte) (int, error) {
	n, err := p.head.Read(b)
	p.cut = err == io.EOF && p.head.Size() == headBytes
	return n, err
}
