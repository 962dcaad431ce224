package main

import (
	"debug/elf"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"warden"
	"warden/ca/hsm/protocol"
	"warden/internal/rootpath"
)

const (
	pinFolder   = "/etc/warden/pins" // hidden from tasks that run on the host's file system
	pinBytesMax = 1024

	hintModule = "as root, install the module below /usr/lib or /usr/local/lib, or put a symbolic link to the file there; only root may write to it and its folders"
)

var libraryFolders = []string{"/usr/lib/", "/usr/lib64/", "/usr/local/lib/", "/usr/local/lib64/", "/lib/", "/lib64/"}

func inLibraries(name string) bool {
	return slices.ContainsFunc(libraryFolders, func(folder string) bool { return strings.HasPrefix(name+"/", folder) })
}

// trustedModule checks that root has installed the module on the host, and returns its path with
// all links resolved.
//
// Ownership alone does not prove that, because files in images, volumes and bind mounts can also
// belong to root. So the name must be in a library folder, and not below a private folder such as
// Warden's or Docker's state. It may be a link to a vendor's folder, because only root can have put
// that link there.
func trustedModule(host fs.FS, name string) (string, error) {
	name = path.Clean(name)
	outside := protocol.Errorf(warden.CodeDenied, hintModule, "the module %s is not in a public library folder of the system", name)
	if !inLibraries(name) {
		return "", outside
	}
	folder, err := resolve(host, path.Dir(name))
	if err != nil {
		return "", err
	}
	if !inLibraries(folder) {
		return "", outside
	}
	for dir := folder; dir != "/"; dir = path.Dir(dir) {
		if info, err := fs.Lstat(host, dir[1:]); err != nil || info.Mode()&0o005 != 0o005 {
			return "", outside
		}
	}
	return resolve(host, name)
}

// resolve is rootpath.Resolve with errors about a module.
func resolve(host fs.FS, name string) (string, error) {
	resolved, err := rootpath.Resolve(host, name)
	switch warden.CodeOf(err) {
	case warden.CodeNotFound:
		return "", protocol.Errorf(warden.CodeUnavailable, "check module-path, and install the HSM's software on this host", "the module is missing: %v", err)
	case warden.CodeDenied:
		err = warden.Wrap("the module is not safe to load", err)
	}
	return resolved, warden.Hint(err, hintModule)
}

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// checkExports refuses a library that is not a PKCS#11 module. It must run before the library is
// loaded, because loading runs the library's constructors.
func checkExports(module string) error {
	refusal := protocol.Errorf(warden.CodeInvalid, "set module-path to the PKCS#11 library of the HSM's vendor", "%s is not a PKCS#11 module", module)
	if info, err := os.Stat(module); err != nil || !info.Mode().IsRegular() {
		return refusal
	}
	file, err := elf.Open(module)
	if err != nil {
		return refusal
	}
	defer file.Close()
	symbols, err := file.DynamicSymbols()
	if err != nil || !slices.ContainsFunc(symbols, func(s elf.Symbol) bool { return s.Name == "C_GetFunctionList" && s.Section != elf.SHN_UNDEF }) {
		return refusal
	}
	return nil
}

// readPIN returns the PIN from the file source, which must be directly in folder. Without this
// restriction, an operator could have any file sent to a token as a PIN, or could test guesses
// about its content.
func readPIN(folder, source string) (string, error) {
	folder, source = path.Clean(folder), path.Clean(strings.TrimPrefix(source, "file:"))
	hint := "as root, write the PIN to a file with mode 600 in " + folder + " on this host, give it to the daemon's user, " +
		"and set pin-source to its full path"
	if path.Dir(source) != folder {
		return "", protocol.Errorf(warden.CodeDenied, hint, "pin-source is not a file in %s", folder)
	}
	file, err := os.OpenFile(source, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, syscall.ELOOP) {
		return "", protocol.Errorf(warden.CodeDenied, hint, "the PIN file is a symbolic link")
	}
	if err != nil {
		return "", protocol.Errorf(warden.CodeUnavailable, hint, "the PIN file cannot be read: %w", err)
	}
	defer file.Close()
	if info, err := file.Stat(); err != nil || !info.Mode().IsRegular() || owner(info) != os.Geteuid() || info.Mode()&0o077 != 0 {
		return "", protocol.Errorf(warden.CodeDenied, hint, "the PIN file is not a regular file that only the daemon's user can read and write")
	}
	data, err := io.ReadAll(io.LimitReader(file, pinBytesMax+1))
	pin := strings.TrimRight(strings.TrimPrefix(string(data), "\ufeff"), " \t\r\n")
	// Do not waste one of the token's few login attempts on a malformed PIN.
	if err != nil || len(data) > pinBytesMax || pin == "" || strings.ContainsAny(pin, "\x00\r\n") {
		return "", protocol.Errorf(warden.CodeInvalid, hint, "the PIN file must hold one line of UTF-8, of at most %d bytes", pinBytesMax)
	}
	return pin, nil
}
