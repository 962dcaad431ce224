package daemon

import (
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

func TestAnUnlockedStateDirectoryIsFreeAtOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), lockFile)
	testcluster.BesideForks(t, func() error {
		unlock, err := lockDir(path)
		if err == nil {
			unlock()
		}
		return err
	})
}
