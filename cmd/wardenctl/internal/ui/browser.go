package ui

import (
	"html"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// HasDesktop reports whether a browser would appear in front of the user.
func HasDesktop() bool {
	if os.Getenv("SSH_CONNECTION") != "" {
		return false
	}
	return runtime.GOOS == "darwin" || runtime.GOOS == "windows" || os.Getenv("DISPLAY") != "" || os.Getenv("WAYLAND_DISPLAY") != ""
}

// OpenInBrowser shows the address in the user's browser. Other users can read a command line, so
// the browser gets the path of a private file that leads to the address. remove deletes that file,
// and is never nil.
func OpenInBrowser(address string) (remove func(), err error) {
	folder, err := os.MkdirTemp("", "wardenctl-")
	if err != nil {
		return func() {}, err
	}
	remove = func() { os.RemoveAll(folder) }
	path := filepath.Join(folder, "warden.html")
	forward := `<!doctype html><meta charset="utf-8"><meta http-equiv="refresh" content="0;url=` + html.EscapeString(address) +
		`"><title>Warden</title>`
	if err := os.WriteFile(path, []byte(forward), 0o600); err != nil {
		return remove, err
	}
	opener := exec.Command("xdg-open", path)
	switch runtime.GOOS {
	case "darwin":
		opener = exec.Command("open", path)
	case "windows":
		opener = exec.Command("rundll32", "url.dll,FileProtocolHandler", path)
	}
	Detach(opener)
	if err := opener.Start(); err != nil {
		return remove, err
	}
	go opener.Wait() // ends with the opener, which may be the browser itself
	return remove, nil
}
