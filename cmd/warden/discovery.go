package main

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"warden"
	"warden/daemon"
	"warden/discovery"
	"warden/tokens"
)

// discoveryOptions holds the flags with which a daemon finds its managers.
type discoveryOptions struct{ url, tokenFile string }

func (o *discoveryOptions) add(f *pflag.FlagSet) {
	f.StringVar(&o.url, "discovery", "", "where to look for managers when no known manager answers: a list with commas, or a file://, dns://, consul://, etcd:// or zk:// URL. A manager registers its address in the last three (default: off)")
	f.StringVar(&o.tokenFile, "join-token-file", "", "file with a worker's join token, with which a new daemon joins by itself through --discovery; never after an eviction or \"swarm leave\"")
}

func (o discoveryOptions) configure(cfg *daemon.Config) (err error) {
	const op = "reading --join-token-file"
	if o.url != "" {
		if cfg.Discovery, err = discovery.Parse(o.url, os.Getenv); err != nil {
			return warden.Wrap("reading --discovery", err)
		}
	}
	switch {
	case o.tokenFile == "":
		return nil
	case strings.Contains(o.tokenFile, tokens.Prefix): // The log and the status name the file.
		return warden.Hint(warden.Errorf(warden.CodeUsage, op, "the value is a token, not the name of a file"), "write the token to a file, and name that file")
	case o.tokenFile == "-":
		return warden.Errorf(warden.CodeUsage, op, "the daemon reads the token repeatedly, so it needs a file instead of standard input")
	case o.url == "":
		return warden.Hint(warden.Errorf(warden.CodeUsage, op, "the daemon does not know where to find a manager"), "add --discovery, with a URL or the addresses of managers")
	}
	cfg.JoinTokenFile, err = filepath.Abs(o.tokenFile)
	return warden.Recode(warden.CodeUsage, op, err)
}
