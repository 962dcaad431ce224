package rules

import (
	"errors"
	"os"
	"strconv"
	"strings"

	"warden/internal/netns"
)

// inside runs f in the network namespace at path, or in the current one if path is empty. Sockets
// and netlink handles that f opens stay in that namespace. With a path, f gets a thread of its own.
func inside(path string, f func() error) error {
	if path == "" {
		return f()
	}
	return netns.Do(path, f)
}

// sysctl is a setting under /proc/sys/net in the calling thread's namespace, with its desired
// value.
type sysctl struct {
	name  string
	value int
}

func (s sysctl) path() string { return "/proc/sys/net/" + s.name }

// isSet reports whether the setting has the desired value. An IPv6 setting counts as set on a
// kernel without IPv6.
func (s sysctl) isSet() (bool, error) {
	was, err := os.ReadFile(s.path())
	if errors.Is(err, os.ErrNotExist) && strings.HasPrefix(s.name, "ipv6/") {
		return true, nil
	}
	return strings.TrimSpace(string(was)) == strconv.Itoa(s.value), err
}

// set writes the desired value, unless the setting already has it.
func (s sysctl) set() error {
	if is, err := s.isSet(); err != nil || is {
		return err
	}
	return os.WriteFile(s.path(), []byte(strconv.Itoa(s.value)), 0)
}

func setAll(all ...sysctl) error {
	for _, s := range all {
		if err := s.set(); err != nil {
			return err
		}
	}
	return nil
}
