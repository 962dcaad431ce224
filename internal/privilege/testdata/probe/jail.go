package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
)

// jail prints what still succeeds after Jail in a new folder below dir.
func jail(dir string) {
	runtime.LockOSThread()
	outside, err := unix.Open(dir, unix.O_RDONLY, 0)
	err = errors.Join(err, os.WriteFile(dir+"/key", nil, 0o600), os.Mkdir(dir+"/task", 0o700), os.Chdir(dir+"/task"),
		unix.Unshare(unix.CLONE_NEWNS)) // gives this thread a root of its own
	parent := os.Getppid()
	if err := errors.Join(err, privilege.Jail(nil, unix.CAP_KILL, unix.CAP_SYS_ADMIN)); err != nil {
		log.Fatal(err)
	}
	try := func(what string, err error) {
		if err == nil {
			fmt.Println(what)
		}
	}
	try("create", os.WriteFile("a", nil, 0o600))
	try("rename", os.Rename("a", "b"))
	try("rename to the outside", unix.Renameat(unix.AT_FDCWD, "b", outside, "b"))
	try("remove", os.Remove("b"))
	try("read by path", errorOf(os.ReadFile(dir+"/key")))
	try("read upwards", errorOf(os.ReadFile("../key")))
	other := make(chan error)
	go func() { other <- errorOf(os.ReadFile("../key")) }()
	try("read on another thread", <-other)
	try("read through a directory", errorOf(unix.Openat(outside, "key", unix.O_RDONLY, 0)))
	try("rename from the outside", unix.Renameat(outside, "key", unix.AT_FDCWD, "key"))
	try("remove outside", unix.Unlinkat(outside, "key", 0))
	try("symlink", os.Symlink("../key", "link"))
	try("fchdir", unix.Fchdir(outside))
	try("fsopen", errorOf(unix.Fsopen("tmpfs", 0)))
	try("socket", errorOf(unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)))
	try("kill", unix.Kill(parent, 0))
	try("pidfd_open", errorOf(unix.PidfdOpen(parent, 0)))
	if err := unix.Exec("/missing", nil, nil); !errors.Is(err, unix.EPERM) {
		fmt.Println("exec:", err)
	}
}

func errorOf[T any](_ T, err error) error { return err }
