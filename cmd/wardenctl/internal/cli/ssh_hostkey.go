package cli

import (
	"context"
	"net"
	"os/exec"
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// The host key is the only proof of which host gets a key over ssh://. ssh's configuration may
// accept any host key, and ssh says so only on a standard error that wardenctl does not show.

// knownHostsOnly overrides ssh's configuration. A lower log level would hide the reason for a
// refusal, or the host's banner, which may tell the user how to complete the login.
var knownHostsOnly = []string{"-o", "StrictHostKeyChecking=yes", "-o", "LogLevel=INFO"}

// unknownHost matches the end of ssh's message about a host that known_hosts lacks. The text before
// that end may come from the host.
var unknownHost = lazy.Regexp(`host key is known for \S+ and you have requested strict checking\. Host key verification failed\.$`)

// strictSetting matches `StrictHostKeyChecking yes` in the output of `ssh -G`.
var strictSetting = lazy.Regexp(`(?m)^stricthostkeychecking (true|yes)\s*$`)

// WillSendKey must precede the first call of a command that sends a key to the daemon. Over ssh://,
// a host whose host key has changed is then refused. A host that ssh does not know is refused if
// ssh's configuration says so. Otherwise the user gets a warning, and a question at a terminal.
func (c *Run) WillSendKey(d *Daemon, key string) {
	if d.To.checkHost == nil {
		return
	}
	d.To.checkHost(func(ctx context.Context) error {
		c.Warn("ssh does not know the host key of %s, so whichever host answers there gets %s; "+
			"first check the host key and add it to known_hosts. `StrictHostKeyChecking yes` in ~/.ssh/config refuses such hosts",
			d.To.Name, key)
		return c.Confirm(ctx, "Send "+key+" to this host?")
	})
}

// checkHost makes each later dial insist on a known host key, unless the host is unknown and
// mayTrust returns nil.
func (d *sshDialer) checkHost(mayTrust func(context.Context) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mayTrust = mayTrust
}

// logInChecked is like logIn, and applies checkHost. d.mu is held.
func (d *sshDialer) logInChecked(ctx context.Context) (net.Conn, error) {
	if d.mayTrust == nil {
		return d.logIn(ctx, d.args)
	}
	conn, err := d.logIn(ctx, slices.Concat(knownHostsOnly, d.args))
	switch {
	case err == nil || !strings.Contains(err.Error(), "Host key verification failed"):
		return conn, err
	case !unknownHost().MatchString(err.Error()):
		return nil, warden.Hint(err, "another host may be posing as that host, so no key was sent. "+
			"If the host was installed anew, check its new host key, and remove the old one with `ssh-keygen -R HOST`. "+
			"For a port other than 22, use `ssh-keygen -R '[HOST]:PORT'`")
	case d.isStrict(ctx):
		return nil, warden.Hint(err, "no key was sent. Check the host key, and add it to known_hosts")
	}
	if err := d.mayTrust(d.life); err != nil {
		return nil, err
	}
	return d.logIn(ctx, d.args)
}

// isStrict reports whether ssh's own configuration refuses an unknown host. It connects to no host.
func (d *sshDialer) isStrict(ctx context.Context) bool {
	settings, _ := exec.CommandContext(ctx, "ssh", slices.Concat([]string{"-G"}, d.args)...).Output()
	return strictSetting().Match(settings)
}
