package testcluster

import (
	"errors"
	"fmt"
	"os/exec"
	"strings"
)

// TarError returns the error of a tar that has packed a test's image and printed stderr. The files
// of such an image are hard links to files of this machine. If another test creates or removes such
// a link, tar reports that the file has changed, and exits with 1. TarError returns nil for that.
func TarError(err error, stderr string) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && !(ok && exit.ExitCode() == 1) {
		return fmt.Errorf("tar: %w\n%s", err, stderr)
	}
	for line := range strings.Lines(stderr) {
		if !strings.HasSuffix(strings.TrimSpace(line), "file changed as we read it") {
			return fmt.Errorf("tar: %s", stderr)
		}
	}
	return nil
}
