package workloadapi

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"strings"

	"warden/executor"
	"warden/internal/sandbox"
	"warden/internal/sensitive"
)

// separator stands between the fields of a request. No task's ID, PEM, JSON or token
// contains it.
var separator = []byte{0}

// request tells the child the state of one task.
type request struct {
	task     string
	files    []byte   // from encodeFiles; empty if the task is dropped
	listener *os.File // nil if the task keeps its socket
}

// encodeFiles joins the SVID, the bundle, the key set, the tokens and the key. parseCredentials
// reads the result.
func encodeFiles(f executor.IdentityFiles) sensitive.Bytes {
	key := reveal(f.Key)
	defer clear(key)
	tokens := []byte(strings.Join(slices.Collect(maps.Values(f.Tokens)), " "))
	return sensitive.New(bytes.Join([][]byte{f.SVID, f.Bundle, f.KeySet, tokens, key}, separator))
}

// reveal returns a copy that the caller must clear. It returns nil if b was wiped.
func reveal(b sensitive.Bytes) (plain []byte) {
	_ = b.Use(func(p []byte) error {
		plain = bytes.Clone(p)
		return nil
	})
	return plain
}

// send passes the request to the child, and wipes the request's files.
func (r *request) send(c *sandbox.Child) error {
	m := sandbox.Message{Data: slices.Concat([]byte(r.task), separator, r.files)}
	defer clear(m.Data)
	clear(r.files)
	if r.listener != nil {
		m.Files = []*os.File{r.listener}
	}
	_, err := c.Call(m)
	return err
}

func parseRequest(m sandbox.Message) request {
	task, files, _ := bytes.Cut(m.Data, separator)
	r := request{task: string(task), files: files}
	if len(m.Files) > 0 {
		r.listener = m.Files[0]
	}
	return r
}
