//go:build linux

package image

import (
	"bytes"

	"golang.org/x/sys/unix"
)

// sparse writes a file sequentially from its start. It leaves holes for blocks of zeros, so that
// they take no disk space.
type sparse struct {
	fd   int
	at   int64
	hole bool // the last block was a hole
}

var zeros [32 << 10]byte

func (s *sparse) Write(b []byte) (done int, err error) {
	for done < len(b) {
		piece := b[done:min(len(b), done+len(zeros))]
		n := len(piece)
		if s.hole = bytes.Equal(piece, zeros[:n]); !s.hole {
			if n, err = unix.Pwrite(s.fd, piece, s.at); err != nil {
				return done, err
			}
		}
		done, s.at = done+n, s.at+int64(n)
	}
	return done, nil
}

// end extends the file to its full size if it ends in a hole.
func (s *sparse) end() error {
	if !s.hole {
		return nil
	}
	return unix.Ftruncate(s.fd, s.at)
}
