package rules

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// bootFiles are the files that nftables.service loads on common distributions.
var bootFiles = []string{"/etc/nftables.conf", "/etc/sysconfig/nftables.conf", "/etc/nftables.nft", "/etc/nftables/*", "/etc/nftables.d/*"}

// savedRules detects whether the operator has saved Warden's table in the host's firewall
// configuration. The table must then have no owner, because the kernel rejects a whole file that
// names a table owned by another process. A restart of nftables.service would otherwise leave the
// host without its firewall.
type savedRules struct {
	patterns []string // glob patterns of the configuration files
	stamp    string   // the files' names, sizes and modification times at the last read
	found    bool
}

// haveTable reports whether one of the files declares Warden's table. It rereads the files only
// after they have changed.
func (s *savedRules) haveTable() bool {
	var paths []string
	var stamp []byte
	for _, pattern := range s.patterns {
		matches, _ := filepath.Glob(pattern)
		for _, path := range matches {
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
				paths = append(paths, path)
				stamp = fmt.Appendln(stamp, path, info.Size(), info.ModTime().UnixNano())
			}
		}
	}
	if string(stamp) != s.stamp {
		s.stamp = string(stamp)
		s.found = slices.ContainsFunc(paths, func(path string) bool {
			text, _ := os.ReadFile(path)
			return bytes.Contains(text, []byte("table ip "+table.Name+" {")) || bytes.Contains(text, []byte("table ip6 "+table.Name+" {"))
		})
	}
	return s.found
}

// HasTable reports whether the kernel has Warden's table. Before the first Apply, such a table
// comes from an earlier process or from a saved ruleset, and has to be replaced or removed.
func (h *Host) HasTable() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.filter.find(table) == nil
}

// wantedFlags returns the flags that Warden's table should have.
func (f *filter) wantedFlags() uint32 {
	if f.flags == 0 || f.saved.haveTable() {
		return 0
	}
	return f.flags
}

// hasWrongOwner reports whether the table must be reloaded to gain or lose its owner flag.
func (f *filter) hasWrongOwner() bool { return f.wantedFlags() != f.loadedFlags }
