package main

import (
	"cmp"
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
)

const (
	pinFolder   = "/etc/warden/pins" // tasks on the host's file system do not see /etc/warden
	pinBytesMax = 1024
	linksMax    = 40 // as in Linux

	hintModule = "as root, install the module below /usr/lib or /usr/local/lib, or put a symbolic link to the file there; only root may write to it and its folders"
)

var libraryFolders = []string{"/usr/lib/", "/usr/lib64/", "/usr/local/lib/", "/usr/local/lib64/", "/lib/", "/lib64/"}

func inLibraries(name string) bool {
	return slices.ContainsFunc(libraryFolders, func(folder string) bool { return strings.HasPrefix(name+"/", folder) })
}

// trustedModule returns the path, without links, of a module that root has installed on the host.
//
// Ownership does not prove that: the files of images, volumes and bind mounts can belong to root, too. So the name must be in a library
// folder, and not below a private folder such as Warden's or Docker's state. It may be a link to a vendor's folder, which is root's consent.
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

// resolve follows the links of an absolute path. Only root may be able to change any step, so the result still holds when it is loaded.
// An ACL that lets somebody write shows in the group's bits.
func resolve(host fs.FS, name string) (string, error) {
	at, rest, links := "/", strings.Split(name, "/"), 0 // the first step is empty, and checks "/"
	for len(rest) > 0 {
		at, rest = path.Join(at, rest[0]), rest[1:]
		info, err := fs.Lstat(host, cmp.Or(at[1:], "."))
		if err != nil {
			return "", protocol.Errorf(warden.CodeUnavailable, "check module-path, and install the HSM's software on this host", "the module is missing: %s was not found", at)
		}
		isLink := info.Mode()&fs.ModeSymlink != 0
		if owner(info) != 0 || !isLink && info.Mode()&0o022 != 0 {
			return "", protocol.Errorf(warden.CodeDenied, hintModule, "the module is not safe to load: users other than root can change %s", at)
		}
		if !isLink {
			continue
		}
		target, err := fs.ReadLink(host, at[1:])
		if links++; err != nil || links > linksMax {
			return "", protocol.Errorf(warden.CodeInvalid, hintModule, "the symbolic link %s leads to no file", at)
		}
		if at = path.Dir(at); path.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return at, nil
}

func owner(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// checkExports refuses any other library before it is loaded, because loading runs its constructors.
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

// readPIN returns the PIN in a file of the folder. It touches no other file: an operator could have any file sent to a token as a PIN,
// or test guesses of its content.
func readPIN(folder, source string) (string, error) {
	folder, source = path.Clean(folder), path.Clean(strings.TrimPrefix(source, "file:"))
	hint := "as root, write the PIN to a file with mode 600 in " + folder + " on this host, and set pin-source to its full path"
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
	if err != nil || len(data) > pinBytesMax || pin == "" || strings.ContainsAny(pin, "\x00\r\n") { // not worth one of the token's few attempts
		return "", protocol.Errorf(warden.CodeInvalid, hint, "the PIN file must hold one line of UTF-8, of at most %d bytes", pinBytesMax)
	}
	return pin, nil
}
