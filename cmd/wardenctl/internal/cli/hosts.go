package cli

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/ui"
	"warden/discovery"
	"warden/internal/lazy"
)

// nextHost matches a comma between two addresses. Any other comma is part of a socket's path.
var nextHost = lazy.Regexp(`\s*,\s*([a-z]+://)`)

// splitHosts returns the addresses in a value of --host. Pure.
func splitHosts(value string) []string {
	return strings.Split(nextHost().ReplaceAllString(value, "\x00$1"), "\x00")
}

// SeveralHosts returns the addresses if --host or WARDEN_HOST is a list, and nil otherwise. Errors:
// those of hostEndpoint, for any of the addresses.
func (c *Run) SeveralHosts() (hosts []string, err error) {
	if c.Context != "" {
		return nil, nil
	}
	all := splitHosts(cmp.Or(c.Host, os.Getenv("WARDEN_HOST")))
	for _, host := range all {
		if _, err := hostEndpoint(host); err != nil {
			return nil, err
		}
		if len(all) > 1 && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts, nil
}

// OnHosts runs f on each of the hosts, or on the command's one daemon if hosts is nil, and prints
// the line that f returns. The hosts take turns, because ssh may ask questions at the terminal.
// Each host has its own --timeout, and a failure does not stop the other hosts.
func (c *Run) OnHosts(cmd *cobra.Command, hosts []string, f func(context.Context, *Daemon) (string, error)) error {
	on := func(label string) error {
		return c.With(func(ctx context.Context, d *Daemon, _ []string) error {
			line, err := f(ctx, d)
			for part := range strings.Lines(line) {
				c.Println(label + ui.Clean(strings.TrimSpace(part)))
			}
			return err
		})(cmd, nil)
	}
	if hosts == nil {
		return on("")
	}
	exit := ui.ExitDone
	for _, c.Host = range hosts {
		// The error is printed at once, so that the lines are in the order of the hosts.
		exit = max(exit, ui.Report(c.Stderr, cmd, atHost(c.Host, on(c.Host+": "))))
		if cmd.Context().Err() != nil {
			return ui.CommandStatus(max(exit, ui.ExitFailed))
		}
	}
	if exit != ui.ExitDone {
		return ui.CommandStatus(exit)
	}
	return nil
}

// atHost puts the host before the text of each error that does not name the host yet.
func atHost(host string, err error) error {
	if many, ok := err.(ui.Several); ok {
		for i := range many {
			many[i] = atHost(host, many[i])
		}
		return many
	}
	if err != nil && strings.Contains(err.Error(), host) {
		return err
	}
	return warden.Wrap(host, err)
}

// AddressForms explains the argument ADDR.
const AddressForms = `# Addresses
ADDR is HOST[:PORT], a list of these with commas, or a URL at which this command looks the managers up:

  file:///etc/warden/managers    one address on each line
  dns://managers.example.com     SRV records, or else A and AAAA records
  consul://HOST[:PORT]/PATH      managers that run with the same URL in "warden run --discovery"
  etcd://HOST,HOST/PATH
  zk://HOST,HOST/PATH

The variables CONSUL_HTTP_TOKEN, CONSUL_CACERT, ETCDCTL_USER, ETCDCTL_PASSWORD, ETCDCTL_CACERT and ZK_AUTH supply credentials and turn on TLS.`

// FindManagers returns the addresses that the arguments stand for. If only some of the arguments
// yield no address, it prints warnings.
func (c *Run) FindManagers(ctx context.Context, args []string) ([]string, error) {
	sources, err := discovery.ParseAll(args, os.Getenv)
	if err != nil {
		return nil, err
	}
	addresses, failures := discovery.FindAll(ctx, sources)
	if len(addresses) == 0 {
		err, failures = failures[0], failures[1:]
	}
	for _, failure := range failures {
		c.Warn("%v", failure)
	}
	return addresses, err
}
