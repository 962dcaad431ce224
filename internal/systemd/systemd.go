// Package systemd moves processes that outlive the daemon into their own scopes. A scope is a
// systemd unit for processes that systemd did not start itself.
//
// systemd cannot start a process in a v2 cgroup that has enabled controllers for its children. It
// also warns about each process that remains in a unit's cgroup when the unit stops or starts. So a
// process that must survive a restart of the daemon cannot stay in the daemon's unit.
package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"

	"warden"
)

const (
	socket   = "/run/systemd/private" // direct connection to systemd, without a bus; root only
	patience = 30 * time.Second       // timeout for systemd's answer; allows for a busy machine
)

// Slice is the systemd slice that contains the scopes of tasks.
const Slice = "warden.slice"

// IsInit reports whether systemd is process 1 of this machine or container.
func IsInit() bool {
	name, _ := os.ReadFile("/proc/1/comm")
	return strings.TrimSpace(string(name)) == "systemd"
}

// Runs reports whether systemd manages this machine or container, and accepts connections.
func Runs() bool {
	if !IsInit() {
		return false // a systemd socket, if there is one, may belong to another machine
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conn, err := dial(ctx)
	if err != nil {
		return false
	}
	return conn.Close() == nil
}

func dial(ctx context.Context) (*dbus.Conn, error) {
	conn, err := dbus.Dial("unix:path="+socket, dbus.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	if err := conn.Auth([]dbus.Auth{dbus.AuthExternal(strconv.Itoa(os.Geteuid()))}); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// Enter asks systemd to create a scope and to move the process pid into it. It waits for the
// result, which takes a few milliseconds. properties are additional properties of the scope, with
// values of their D-Bus types. The scope's memory is never swapped out. Errors: CodeInternal.
func Enter(ctx context.Context, name, description string, pid int, properties map[string]any) error {
	op := "asking systemd for " + name
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := dial(ctx)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer conn.Close()
	signals := make(chan *dbus.Signal, 64)
	conn.Signal(signals)
	type property struct {
		Name  string
		Value dbus.Variant
	}
	type unit struct {
		Name       string
		Properties []property
	}
	all := []property{
		{"Description", dbus.MakeVariant(description)},
		{"PIDs", dbus.MakeVariant([]uint32{uint32(pid)})},
		{"CollectMode", dbus.MakeVariant("inactive-or-failed")},
		{"MemorySwapMax", dbus.MakeVariant(uint64(0))},
	}
	for name, value := range properties {
		all = append(all, property{name, dbus.MakeVariant(value)})
	}
	var job dbus.ObjectPath
	err = conn.Object("org.freedesktop.systemd1", "/org/freedesktop/systemd1").
		CallWithContext(ctx, "org.freedesktop.systemd1.Manager.StartTransientUnit", 0, name, "fail", all, []unit{}).Store(&job)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	for {
		select {
		case s, ok := <-signals:
			switch {
			case !ok:
				return warden.Errorf(warden.CodeInternal, op, "systemd closed the connection")
			case s.Name != "org.freedesktop.systemd1.Manager.JobRemoved" || len(s.Body) < 4 || s.Body[1] != job:
			case s.Body[3] != "done":
				return warden.Errorf(warden.CodeInternal, op, "systemd reported the result %q", s.Body[3])
			default:
				return nil
			}
		case <-ctx.Done():
			return warden.Recode(warden.CodeInternal, op, fmt.Errorf("systemd did not create it: %w", ctx.Err()))
		}
	}
}
