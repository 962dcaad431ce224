package image_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"warden/image"
)

// childCAs mounts args[1] on /etc/ssl, resolves the image args[2], and prints the error.
func childCAs() {
	check(unix.Mount(os.Args[1], "/etc/ssl", "", unix.MS_BIND, ""))
	_, _, err := image.Resolve(context.Background(), os.Args[2], login())
	fmt.Println(err)
}

// A download process avoids reading the host's bundle twice, and must still find every CA.
func TestDownloadTrustsTheCAsOfTheHost(t *testing.T) {
	needRoot(t)
	ca, err := os.ReadFile(os.Getenv("SSL_CERT_FILE"))
	if err != nil {
		t.Fatal(err)
	}
	ref := serve(t).push("app", build(t, v1.Config{}))
	const bundle, trusted = "certs/ca-certificates.crt", "<nil>"
	for name, c := range map[string]struct {
		files          map[string][]byte
		variable, want string
	}{
		"in the bundle":       {map[string][]byte{bundle: ca}, "", trusted},
		"beside the bundle":   {map[string][]byte{bundle: nil, "certs/own.pem": ca}, "", trusted},
		"in another bundle":   {map[string][]byte{"ca-bundle.pem": ca}, "", trusted},
		"in a named file":     {map[string][]byte{bundle: nil, "own.pem": ca}, "SSL_CERT_FILE=/etc/ssl/own.pem", trusted},
		"with another folder": {map[string][]byte{bundle: ca}, "SSL_CERT_DIR=/etc/ssl/none", trusted},
		"nowhere":             {map[string][]byte{bundle: nil}, "", "asking registry"},
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "certs"), 0o755); err != nil {
			t.Fatal(err)
		}
		for file, content := range c.files {
			if err := os.WriteFile(filepath.Join(dir, file), content, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		cmd := child(t, "cas", dir, ref)
		cmd.Env = append(cmd.Env, "SSL_CERT_FILE=", "SSL_CERT_DIR=", c.variable)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
		if out, err := cmd.Output(); err != nil || !strings.Contains(string(out), c.want) {
			t.Errorf("a CA %s: Resolve() = %s, %v, want %s", name, out, err, c.want)
		}
	}
}
