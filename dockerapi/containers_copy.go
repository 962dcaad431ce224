package dockerapi

import (
	"archive/tar"
	"bufio"
	"encoding/base64"
	"encoding/json"
	"errors"
	"hash/maphash"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	engine "github.com/moby/moby/api/types/container"

	"warden"
	"warden/api"
)

// pathStatMax bounds the line that describes a file, whose link may need six bytes for each byte.
const pathStatMax = 32 << 10

// openCopy starts a copy of the path in the query.
func (r *request) openCopy(direction api.FileCopy_Direction) (*container, *api.FileCopy, *taskCall, error) {
	c, err := r.container()
	if err != nil {
		return nil, nil, nil, err
	}
	if r.query("path") == "" {
		return nil, nil, nil, dockerError(http.StatusBadRequest, "bad parameter: path cannot be empty")
	}
	files := &api.FileCopy{Direction: direction, Path: copyPath(r.query("path")), ReplaceKind: !r.flag("noOverwriteDirNonDir")}
	start := &api.ExecStart{Copy: files}
	if err := start.Check(); err != nil {
		return nil, nil, nil, err
	}
	if !c.hasProgram() {
		advice := "to keep files, write them to a named volume, and copy them from a running container that mounts it"
		if direction == api.FileCopy_IN {
			advice = "copy the files while it runs, or make them configs and secrets of a service, as `wardenctl stack deploy` does for a Compose file"
		}
		return nil, nil, nil, dockerError(http.StatusConflict, "container %s is not running, and has files only while it runs; %s", c.name(), advice)
	}
	call, err := r.openTask(c, r.Control.Copy, start)
	return c, files, call, err
}

// copyPath makes a path absolute and clean. It keeps a last "/", which asks for a folder, and a
// last "/.", which asks for the folder's content.
func copyPath(asked string) string {
	clean := path.Join("/", asked)
	switch {
	case path.Base(asked) == ".":
		return strings.TrimSuffix(clean, "/") + "/."
	case strings.HasSuffix(asked, "/") && clean != "/":
		return clean + "/"
	}
	return clean
}

// copyFailure gives Docker's words to the error for a missing file.
func (r *request) copyFailure(c *container, err error) error {
	if warden.CodeOf(err) == warden.CodeNotFound {
		return dockerError(http.StatusNotFound, "Could not find the file %s in container %s", warden.Clip(r.query("path")), c.name())
	}
	return err
}

// copyOut describes a file of a container. Unless the method is HEAD, it also sends the file or
// folder as an archive.
func copyOut(r *request) error {
	direction := api.FileCopy_OUT
	if r.http.Method == http.MethodHead {
		direction = api.FileCopy_STAT
	}
	c, asked, call, err := r.openCopy(direction)
	if err != nil {
		return err
	}
	defer call.Close()
	from := bufio.NewReaderSize(call, pathStatMax)
	var stat engine.PathStat
	line, err := from.ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return r.copyFailure(c, err)
	} else if err != nil || json.Unmarshal(line, &stat) != nil {
		return errForged
	}
	stat.Name = path.Base(asked.Path)
	encoded, err := json.Marshal(stat)
	if err != nil {
		return errForged
	}
	r.w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(encoded))
	r.w.Header().Set("Content-Type", "application/x-tar")
	// The first piece waits in the buffer, so that an early error still gets its status.
	to := bufio.NewWriterSize(r.w, pieceBytes)
	if direction == api.FileCopy_OUT {
		err = vetArchive(to, from, stat.Name)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(from, pieceBytes)) // The call may still fail.
	}
	if err != nil {
		return err
	}
	return to.Flush()
}

var errForged = dockerError(http.StatusInternalServerError, "the container has sent something other than the requested files")

// copiedLinksMax bounds the symbolic links that vetArchive remembers.
const copiedLinksMax = 250_000

var errManyLinks = dockerError(http.StatusBadRequest, "the files have more than %d symbolic links; copy them in parts", copiedLinksMax)

// vetArchive passes an archive on, and fails unless it is one tree with the root name, in the order
// of a walk. The task can forge the archive, and a client unpacks it beside files of its own. So no
// entry may lie outside the tree or behind a link, or be a hard link or a device. Set-uid and
// set-gid bits and extended attributes are dropped.
func vetArchive(to io.Writer, from io.Reader, root string) error {
	in, out := tar.NewReader(from), tar.NewWriter(to)
	root = strings.TrimSuffix(root, "/")
	// No entry may have the name of an earlier link, because some clients write through the link.
	seed, links := maphash.MakeSeed(), map[uint64]bool{}
	// the innermost folder that the walk is in, with a last slash
	folder := ""
	for first := true; ; first = false {
		h, err := in.Next()
		if errors.Is(err, io.EOF) && !first {
			return out.Close()
		} else if err != nil {
			return err
		}
		name := strings.TrimSuffix(h.Name, "/")
		parent, base := path.Split(name)
		inTree := parent != "" && strings.HasPrefix(folder, parent) && base != "" && base != "." && base != ".."
		if first && name != root || !first && !inTree || links[maphash.String(seed, name)] {
			return errForged
		}
		vetted := &tar.Header{Typeflag: h.Typeflag, Name: name, Mode: h.Mode & 0o1777, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
		switch folder = parent; h.Typeflag {
		case tar.TypeDir:
			folder, vetted.Name = name+"/", name+"/"
		case tar.TypeReg:
			vetted.Size = h.Size
		case tar.TypeSymlink:
			if len(links) == copiedLinksMax {
				return errManyLinks
			}
			vetted.Linkname, links[maphash.String(seed, name)] = h.Linkname, true
		case tar.TypeFifo:
		default:
			return errForged
		}
		// Such a root stands for the client's own folder, which nothing else may replace.
		if first && (root == "" || root == ".") && h.Typeflag != tar.TypeDir {
			return errForged
		}
		if err := out.WriteHeader(vetted); err != nil {
			return err
		}
		if _, err := io.Copy(out, in); err != nil {
			return err
		}
	}
}

// copyIn unpacks the request's body in a folder of a container. The body may have any size. The
// files belong to the container's user, whatever copyUIDGID says.
func copyIn(r *request) error {
	c, _, call, err := r.openCopy(api.FileCopy_IN)
	if err != nil {
		return err
	}
	defer call.Close()
	ended := make(chan error, 1)
	go func() { // ends with the call
		defer call.Close() // ends a Send that waits
		_, err := io.Copy(io.Discard, call)
		ended <- err
	}()
	for open := true; open; {
		http.NewResponseController(r.w.ResponseWriter).SetReadDeadline(time.Now().Add(r.server.timeouts.stream))
		data := make([]byte, api.ExecChunkMax)
		n, err := r.http.Body.Read(data)
		if n > 0 {
			open = call.Send(&api.ExecInput{Of: &api.ExecInput_Stdin{Stdin: data[:n]}})
		}
		if errors.Is(err, io.EOF) {
			call.Send(&api.ExecInput{Of: &api.ExecInput_StdinClosed{StdinClosed: true}})
			break
		} else if err != nil {
			return dockerError(http.StatusBadRequest, "the archive is cut off, so only a part of its files was copied")
		}
	}
	if err := <-ended; err != nil {
		return r.copyFailure(c, err)
	}
	return r.reply(http.StatusOK, nil)
}
