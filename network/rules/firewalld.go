package rules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/godbus/dbus/v5"
	"warden/api"
)

// firewalld asks the firewalld daemon to put Warden's devices into its zone "trusted", which lets
// their packets through. The daemon's policies still apply to these packets. Inserting rules into
// its table is only a fallback: since version 2.0 each zone has its own catch-all, and since 2.2
// the daemon owns the table.
//
// The devices are also added to the permanent settings. Otherwise connections would be refused
// after each reload of firewalld, until Warden notices the reload.
type firewalld struct {
	isElsewhere bool // the Host manages another namespace, to which the system bus does not belong
	isWanted    bool // firewalld's table exists, and no zone has Warden's devices
	isBlocking  bool // inserting rules into firewalld's table failed or is not enough

	cancel context.CancelFunc
	done   chan struct{} // closed when the last request has ended; nil before the first one

	mu     sync.Mutex // guards the fields below
	failed error      // the result of the last request
	ended  time.Time
}

const (
	firewalldTable = "firewalld"
	firewalldName  = "org.fedoraproject.FirewallD1"
	firewalldPath  = "/org/fedoraproject/FirewallD1"
	trustedZone    = "trusted"
	oursWildcard   = "wd+" // the constant ours in the syntax of firewalld and iptables

	// timeout of a request; firewalld is silent during a reload
	firewalldPatience = 30 * time.Second
	firewalldWait     = 5 * time.Second  // how long the first task waits for the answer
	firewalldPause    = 10 * time.Second // backoff after a failed request
)

func (t *foreignTable) isFirewalld() bool { return t.Name == firewalldTable }

// see looks for firewalld's table among tables. If no zone has Warden's devices, it asks firewalld
// to trust them. It waits for the first request, so that tasks do not start behind a closed
// firewall. Later requests run in the background.
func (d *firewalld) see(tables []*foreignTable) {
	i := slices.IndexFunc(tables, (*foreignTable).isFirewalld)
	if d.isWanted = i >= 0 && !tables[i].namesOurs(); !d.isWanted {
		return
	}
	d.isBlocking = tables[i].refusal != nil || tables[i].chains["filter_FORWARD_POLICIES"] != nil
	isFirst := d.done == nil
	d.ask()
	if isFirst {
		select {
		case <-d.done:
		case <-time.After(firewalldWait):
		}
	}
}

// ask starts a request, unless one is under way or has just failed.
func (d *firewalld) ask() {
	if d.done != nil {
		select {
		case <-d.done:
		default:
			return
		}
		if d.failed != nil && time.Since(d.ended) < firewalldPause {
			return
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), firewalldPatience)
	done := make(chan struct{})
	d.cancel, d.done = cancel, done
	go func() { // ends with the answer, or with ctx
		defer close(done)
		defer cancel()
		err := d.setTrusted(ctx, true)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.failed, d.ended = err, time.Now()
	}()
}

// stop cancels the running request and waits for it to end.
func (d *firewalld) stop() {
	if d.done != nil {
		d.cancel()
		<-d.done
	}
}

// leave removes Warden's devices from the trusted zone. If firewalld does not answer, the zone
// merely keeps a pattern that matches no device.
func (d *firewalld) leave(tables []*foreignTable) {
	d.stop()
	d.isWanted = false
	if slices.ContainsFunc(tables, func(t *foreignTable) bool { return t.isFirewalld() && t.namesOurs() }) {
		ctx, cancel := context.WithTimeout(context.Background(), firewalldWait)
		defer cancel()
		_ = d.setTrusted(ctx, false)
	}
}

// findings retries the request if it is still needed. If the last request failed, it returns a
// finding with the commands that the operator must run.
func (d *firewalld) findings() []*api.NetworkFinding {
	if !d.isWanted {
		return nil
	}
	d.ask()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failed == nil || !d.isBlocking {
		return nil
	}
	add := fmt.Sprintf("--zone=%s --add-interface=%s", trustedZone, oursWildcard)
	return []*api.NetworkFinding{{
		Class: "firewall",
		Text:  fmt.Sprintf("firewalld rejects the packets of tasks, and Warden could not add its devices to the zone %s: %v", trustedZone, d.failed),
		Hint:  fmt.Sprintf("on the host, run `firewall-cmd %s` and `firewall-cmd --permanent %s`", add, add),
	}}
}

// setTrusted adds Warden's devices to the trusted zone or removes them, in both the running and the
// permanent settings. If the operator has put the devices into another zone, they stay there.
func (d *firewalld) setTrusted(ctx context.Context, isTrusted bool) error {
	if d.isElsewhere {
		return errors.New("the system bus belongs to another network namespace")
	}
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("connecting to the system bus: %w", err)
	}
	defer bus.Close()
	call := func(path dbus.ObjectPath, method string, args ...any) *dbus.Call {
		return bus.Object(firewalldName, path).CallWithContext(ctx, firewalldName+"."+method, dbus.FlagNoAutoStart, args...)
	}
	from, change := "", "addInterface"
	if !isTrusted {
		from, change = trustedZone, "removeInterface"
	}
	var running, permanent string
	var zone dbus.ObjectPath
	return firstError(
		func() error { return call(firewalldPath, "zone.getZoneOfInterface", oursWildcard).Store(&running) },
		func() error {
			return call(firewalldPath+"/config", "config.getZoneOfInterface", oursWildcard).Store(&permanent)
		},
		func() error {
			if running != from {
				return nil
			}
			if isTrusted && permanent != "" {
				return call(firewalldPath, "zone."+change, permanent, oursWildcard).Err
			}
			return call(firewalldPath, "zone."+change, trustedZone, oursWildcard).Err
		},
		func() error { return call(firewalldPath+"/config", "config.getZoneByName", trustedZone).Store(&zone) },
		func() error {
			if permanent != from || running != "" && running != trustedZone {
				return nil
			}
			return call(zone, "config.zone."+change, oursWildcard).Err
		},
	)
}
