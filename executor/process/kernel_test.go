package process_test

import (
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/process"
	"warden/internal/thread"
)

// TestKernelVersionDecidesNothing checks that a kernel with an old version number runs images if it
// has the features.
func TestKernelVersionDecidesNothing(t *testing.T) {
	t.Parallel()
	const uname26 = 0x0020000 // With this personality, the kernel calls itself 2.6.
	e := openWith(t, self, t.TempDir()+"/tasks", process.WithImages(images{}), process.WithLayerBytes(16<<20))
	err := thread.Run(func() error {
		if _, _, errno := unix.RawSyscall(unix.SYS_PERSONALITY, uname26, 0, 0); errno != 0 {
			return errno
		}
		if a, _ := e.Ability(warden.KindImage); a.Trouble != "" {
			t.Errorf("Ability() has the trouble %q", a.Trouble)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
