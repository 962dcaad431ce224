package plane

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/network/rules"
)

// trialPause is how long a failed probe of the host's features is cached.
const trialPause = time.Minute

// trial caches the result of rules.Able, because each call makes the kernel search for modules.
type trial struct {
	at    time.Time
	lacks error
}

// able returns a CodeUnsupported error if the host lacks a required feature.
func (t *trial) able() error {
	if t.at.IsZero() || t.lacks != nil && time.Since(t.at) > trialPause {
		t.at, t.lacks = time.Now(), rules.Able()
	}
	return t.lacks
}

// able returns a CodeUnsupported error if this process lacks CAP_NET_ADMIN or cannot open TUN
// devices.
func able() error {
	const container = "; in a container, `docker run` needs --cap-add NET_ADMIN --cap-add SYS_PTRACE --device /dev/net/tun"
	if !hasCapability(os.Getpid(), unix.CAP_NET_ADMIN) {
		return warden.Errorf(warden.CodeUnsupported, "", "the daemon lacks the capability NET_ADMIN%s", container)
	}
	tun, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	switch {
	case err == nil:
		return tun.Close()
	case errors.Is(err, os.ErrPermission):
		return warden.Errorf(warden.CodeUnsupported, "", "the daemon may not open /dev/net/tun%s", container)
	case errors.Is(err, os.ErrNotExist):
		return warden.Errorf(warden.CodeUnsupported, "", "there is no /dev/net/tun: load the kernel module tun%s", container)
	}
	return warden.Errorf(warden.CodeUnsupported, "", "the kernel has no TUN devices: load its module tun")
}
