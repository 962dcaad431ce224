package enginevolumes

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// With a stopped engine, list finds the named local volumes that hold data on disk. With a running
// engine, it returns at most api.EngineVolumesMax local volumes from the engine's reply.
func TestList(t *testing.T) {
	root := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"db", "nfs", "unused", "not valid", strings.Repeat("a", 64)} {
		write("volumes/"+name+"/_data/file", "")
	}
	write("volumes/metadata.db", "")
	write("volumes/nfs/opts.json", `{"MountDevice": ":/export"}`)
	write("daemon.json", fmt.Sprintf(`{"data-root": %q}`, root))
	if err := os.Remove(filepath.Join(root, "volumes/unused/_data/file")); err != nil {
		t.Fatal(err)
	}
	s := Source{Socket: filepath.Join(root, "sock"), Config: filepath.Join(root, "daemon.json")}
	if got, _ := s.list(t.Context()); !slices.Equal(got, []string{"db"}) {
		t.Errorf("with a stopped engine, list() = %q, want db", got)
	}

	l, err := net.Listen("unix", s.Socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Volumes": [{"Name": "cloud", "Driver": "plugin"}, {"Name": "nfs", "Driver": "local", "Options": {"device": ":/"}}`)
		for i := range api.EngineVolumesMax + 1 {
			fmt.Fprintf(w, `, {"Name": "v%d", "Driver": "local"}`, i)
		}
		fmt.Fprint(w, "]}")
	})}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	if got, _ := s.list(t.Context()); len(got) != api.EngineVolumesMax || got[0] != "v0" {
		t.Errorf("list() = %q, want %d names from v0 on", got, api.EngineVolumesMax)
	}
}
