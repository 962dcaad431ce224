package compose

import (
	"fmt"
	"path/filepath"

	"warden/internal/clients/yamlfile"
)

// text is the content of a text file, in UTF-8 and without a byte-order mark.
type text struct {
	file    string // for messages
	content string
}

// line returns a node that stands for a line of the file.
func (t *text) line(number int) *node { return &node{at: Position{t.file, number}} }

// readArgument reads a text file that the options name. Only here may a file be a pipe: standard
// input, or what a shell makes of <(command). It returns nil after an error.
func (l *loader) readArgument(file string) *text {
	data, fault := yamlfile.ReadArgument(l.ctx, file, l.opt.Stdin)
	if fault != nil {
		l.fail(&node{at: Position{File: yamlfile.Name(file)}}, fault.Text, fault.Hint)
		return nil
	}
	return l.decode(yamlfile.Name(file), data)
}

// readNamed reads the file whose absolute path is the text of n. It returns false after an error.
func (l *loader) readNamed(n *node, limit int) ([]byte, bool) {
	if l.stopped {
		return nil, false
	}
	data, err := yamlfile.ReadRegular(n.text, limit)
	if err != nil {
		hint := "create the file, or correct the path"
		if !n.variable && !filepath.IsAbs(n.written) {
			hint = "create " + printable(n.text) + ", or correct the path"
		}
		l.fail(n, "reading "+n.shown()+": "+yamlfile.Cause(err), yamlfile.ReadHint(err, hint))
		return nil, false
	}
	if l.readBytes += len(data); l.readBytes > readBytesMax {
		l.stop(n, fmt.Sprintf("the files of the stack have more than %d MiB together", readBytesMax>>20), "split the stack")
	}
	return data, !l.stopped
}

// readText is like readNamed for a text file. It returns nil after an error.
func (l *loader) readText(n *node, s *scope) *text {
	data, ok := l.readNamed(n, fileBytesMax)
	if !ok {
		return nil
	}
	name := n.text
	if n.variable {
		name = n.written
	} else if rel, err := filepath.Rel(s.dir, n.text); err == nil && !filepath.IsAbs(n.written) {
		name = filepath.Join(s.shown, rel)
	}
	return l.decode(printable(name), data)
}

// decode converts UTF-8 or UTF-16 to text. It returns nil after an error.
func (l *loader) decode(file string, data []byte) *text {
	content, fault := yamlfile.Decode(data)
	t := &text{file, content}
	if fault != nil {
		l.fail(t.line(fault.Line), fault.Text, fault.Hint)
		return nil
	}
	return t
}
