package mounts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"warden"
	"warden/internal/durable"
	"warden/taskspec"
)

// serviceFile names the service that has made a volume on a guarded node. The word "shared"
// follows if the service named the volume without a placeholder.
const serviceFile = "service"

// admitService gives a volume to another service only if both services name the volume without a
// placeholder. Managers choose the slot, so data-{{.Task.Slot}} could otherwise spell the volume
// data-2 of another service.
func admitService(path string, m taskspec.Mount) error {
	if m.Service == "" {
		return nil
	}
	file, mine := filepath.Join(path, serviceFile), m.Service
	if m.Literal {
		mine += " shared"
	}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return durable.WriteFile(file, []byte(mine), 0o600)
	}
	maker, shared := strings.CutSuffix(strings.TrimSpace(string(text)), " shared")
	if err != nil || maker == m.Service || shared && m.Literal {
		return err
	}
	return warden.Errorf(warden.CodeInvalid, "", "volume %s belongs to service %q, and a guarded node shares a volume only if both services name it without a placeholder: to hand the data over, delete %s on the node", m.Source, warden.Clip(maker), file)
}
