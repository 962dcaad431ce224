package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
)

// nextHost matches a comma between two addresses. Any other comma is part of a socket's path.
var nextHost = regexp.MustCompile(`\s*,\s*([a-z]+://)`)

// splitHosts returns the addresses in a value of --host. Pure.
func splitHosts(value string) []string {
	return strings.Split(nextHost.ReplaceAllString(value, "\x00$1"), "\x00")
}

// severalHosts returns the addresses if --host or WARDEN_HOST is a list, and nil otherwise. Errors:
// those of hostEndpoint, for any of the addresses.
func (c *cli) severalHosts() (hosts []string, err error) {
	if c.context != "" {
		return nil, nil
	}
	all := splitHosts(cmp.Or(c.host, os.Getenv("WARDEN_HOST")))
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

// onHosts runs f on each of the hosts, or on the command's one daemon if hosts is nil, and prints
// the line that f returns. The hosts take turns, because ssh may ask questions at the terminal.
// Each host has its own --timeout, and a failure does not stop the other hosts.
func (c *cli) onHosts(cmd *cobra.Command, hosts []string, f func(context.Context, *daemon) (string, error)) error {
	on := func(label string) error {
		return c.with(func(ctx context.Context, d *daemon, _ []string) error {
			line, err := f(ctx, d)
			for part := range strings.Lines(line) {
				fmt.Fprintln(c.stdout, label+clean(strings.TrimSpace(part)))
			}
			return err
		})(cmd, nil)
	}
	if hosts == nil {
		return on("")
	}
	exit := exitDone
	for _, c.host = range hosts {
		// The error is printed at once, so that the lines are in the order of the hosts.
		exit = max(exit, report(c.stderr, cmd, atHost(c.host, on(c.host+": "))))
		if cmd.Context().Err() != nil {
			return commandStatus(max(exit, exitFailed))
		}
	}
	if exit != exitDone {
		return commandStatus(exit)
	}
	return nil
}

// atHost puts the host before the text of each error that does not name the host yet.
func atHost(host string, err error) error {
	if many, ok := err.(several); ok {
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
