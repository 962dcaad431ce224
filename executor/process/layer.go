package process

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/durable"
)

// What a task writes to its image goes to a file system of its own, in a file of the task's directory. So it has a size that holds on any disk, and
// goes with the file. The file has holes where nothing was written, and gets them back where something was deleted. No task outlives a
// loss of power, so that nothing in it need be safe from one: it has no journal, and syncs nothing.

// LayerBytesMax is how much a task can write to its image.
const LayerBytesMax = 10 << 30

const (
	layerFile = "layer"             // in a task's directory: the file system, or where none can be made a folder
	blankFile = ".layer"            // in the state directory: what an empty one has beside holes
	layerTime = 100                 // attempts to get a loop device while others take them, too
	layerData = "discard,nobarrier" // options of the mount
)

// makeBlank makes the file that tasks get their empty file system from, and returns its path. It is small: whoever copies or searches the state
// directory reads holes, too.
func makeBlank(dir string, size int64) (string, error) {
	path := filepath.Join(dir, fmt.Sprintf("%s-%d", blankFile, size))
	temp := path + ".new"
	if whole, err := unpack(path, temp); err == nil { // A file that is missing or cut short is made anew.
		return path, errors.Join(whole.Close(), os.Remove(temp))
	}
	f, err := os.Create(temp)
	if err != nil {
		return "", err
	}
	if err := errors.Join(f.Truncate(size), f.Close()); err != nil {
		return "", err
	}
	out, err := exec.Command("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^has_journal,^resize_inode", "-E", "lazy_itable_init=1,nodiscard", temp).CombinedOutput()
	if err != nil {
		return "", errors.Join(fmt.Errorf("mkfs.ext4: %w %.200s", err, out), os.Remove(temp))
	}
	packed, err := pack(temp)
	if err = errors.Join(err, os.Remove(temp)); err != nil {
		return "", err
	}
	return path, durable.WriteFile(path, packed, 0o600)
}

// mountLayer mounts a copy of the file system blank on target. The copy is the file at path.
func mountLayer(blank, path, target string) error {
	file, err := unpack(blank, path)
	if err != nil {
		return err
	}
	defer file.Close()
	device, err := attachLoop(file)
	if err != nil {
		return err
	}
	defer device.Close() // the mount holds it, and lets it go
	return os.NewSyscallError("mounting the task's file system", unix.Mount(device.Name(), target, "ext4", unix.MS_NODEV|unix.MS_NOSUID, layerData))
}

// extent is a part of a file that is no hole. A packed file has the size of the file, and then each extent before its data.
type extent struct{ Start, Length int64 }

// pack returns what the file has beside holes.
func pack(path string) ([]byte, error) {
	source, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	info, err := source.Stat()
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer // to which writing never fails
	_ = binary.Write(&packed, binary.LittleEndian, info.Size())
	for end := int64(0); ; {
		start, err := unix.Seek(int(source.Fd()), end, unix.SEEK_DATA)
		if errors.Is(err, unix.ENXIO) {
			return packed.Bytes(), nil // the rest is a hole
		}
		if err == nil {
			end, err = unix.Seek(int(source.Fd()), start, unix.SEEK_HOLE)
		}
		if err == nil {
			_ = binary.Write(&packed, binary.LittleEndian, extent{start, end - start})
			_, err = io.Copy(&packed, io.NewSectionReader(source, start, end-start))
		}
		if err != nil {
			return nil, err
		}
	}
}

// unpack makes the file to from what pack returned, which is in the file from, and returns it open.
func unpack(from, to string) (*os.File, error) {
	source, err := os.Open(from)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	file, err := os.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	in, size := bufio.NewReader(source), int64(0)
	if err = binary.Read(in, binary.LittleEndian, &size); err == nil {
		err = file.Truncate(size)
	}
	for err == nil {
		var e extent
		if err = binary.Read(in, binary.LittleEndian, &e); errors.Is(err, io.EOF) {
			return file, nil
		}
		if err == nil {
			_, err = io.CopyN(io.NewOffsetWriter(file, e.Start), in, e.Length)
		}
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
	}
	file.Close()
	return nil, err
}

// attachLoop returns a block device with the content of file, which the kernel takes back when nobody uses it any more.
func attachLoop(file *os.File) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	for range layerTime {
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, os.NewSyscallError("looking for a loop device", err)
		}
		device, err := os.OpenFile(fmt.Sprintf("/dev/loop%d", n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		config := unix.LoopConfig{Fd: uint32(file.Fd())}
		config.Info.Flags = unix.LO_FLAGS_AUTOCLEAR
		err = unix.IoctlLoopConfigure(int(device.Fd()), &config)
		if err == nil {
			return device, nil
		}
		device.Close()
		if !errors.Is(err, unix.EBUSY) { // another task was faster
			return nil, os.NewSyscallError("setting a loop device up", err)
		}
	}
	return nil, warden.Errorf(warden.CodeInternal, "setting a loop device up", "others took each of %d free ones", layerTime)
}
