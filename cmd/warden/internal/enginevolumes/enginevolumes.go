// Package enginevolumes lists the volumes of the host's Docker Engine, so that managers can warn of
// a service that starts empty beside its old data. It reads only names, and changes nothing.
package enginevolumes

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/moby/moby/client"

	"warden"
	"warden/api"
)

// The places that an engine uses by default.
const (
	DefaultConfig = "/etc/docker/daemon.json"
	defaultRoot   = "/var/lib/docker"
)

// period is the time between two lists, and the longest wait for one.
const period = 15 * time.Second

// Source says where to look. Each field may be empty.
type Source struct {
	// Socket is the path of the engine's socket. Connecting to it can make systemd start the
	// engine.
	Socket string
	// Config is the path of the engine's settings, which need not exist. If no engine answers, the
	// names come from the data folder of these settings.
	Config string
}

// Watch lists the volumes until ctx ends. The function that it returns gives the latest names, and
// never blocks. If a list fails, the earlier names stay.
func (s Source) Watch(ctx context.Context) func() []string {
	var latest atomic.Pointer[[]string]
	latest.Store(new([]string))
	go func() { // ends with ctx
		for ok := true; ok; ok = warden.Sleep(ctx, period) {
			if names, known := s.list(ctx); known {
				latest.Store(&names)
			}
		}
	}()
	return func() []string { return *latest.Load() }
}

// list returns the sorted names of the volumes that may hold data, without anonymous ones.
func (s Source) list(ctx context.Context) (names []string, known bool) {
	var folders map[string]string
	if s.Socket != "" {
		folders = s.ask(ctx)
	}
	if folders == nil && s.Config != "" {
		folders = s.read()
	}
	for name, folder := range folders {
		if anonymous := len(name) == 64 && strings.Trim(name, "0123456789abcdef") == ""; !anonymous && !empty(folder) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return api.CutEngineVolumes(names), folders != nil
}

// ask returns the folders of the engine's local volumes by name, or nil if it does not answer.
func (s Source) ask(ctx context.Context) map[string]string {
	engine, err := client.New(client.WithHost("unix://"+s.Socket), client.WithUserAgent("warden"))
	if err != nil {
		return nil
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(ctx, period)
	defer cancel()
	list, err := engine.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil
	}
	folders := map[string]string{}
	for _, v := range list.Items {
		if v.Driver == "local" && v.Options["device"] == "" {
			folders[v.Name] = v.Mountpoint
		}
	}
	return folders
}

// read is like ask, but reads the engine's data folder.
func (s Source) read() map[string]string {
	var settings struct {
		Root string `json:"data-root"`
	}
	readJSON(s.Config, &settings)
	dir := filepath.Join(cmp.Or(settings.Root, defaultRoot), "volumes")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	folders := map[string]string{}
	for _, e := range entries {
		var options struct{ MountDevice string }
		if readJSON(filepath.Join(dir, e.Name(), "opts.json"), &options); e.IsDir() && options.MountDevice == "" {
			folders[e.Name()] = filepath.Join(dir, e.Name(), "_data")
		}
	}
	return folders
}

// readJSON fills v from a file. A file that is missing or malformed leaves the defaults.
func readJSON(path string, v any) {
	text, _ := os.ReadFile(path)
	_ = json.Unmarshal([]byte(strings.TrimPrefix(string(text), "\ufeff")), v)
}

// empty reports whether the folder is known to be empty. The daemon may be unable to see it.
func empty(folder string) bool {
	dir, err := os.Open(folder)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1)
	return len(names) == 0
}
