package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/api"
	"warden/network"
)

// This file measures when the nodes of a fleet have their network state.

// Wanted describes the complete network state of a node.
type Wanted struct {
	Peers  int
	Ready  int           // the ready tasks in each network of the node
	Served int           // the services whose published port leads to a task
	Quiet  time.Duration // for how long no node's state has changed
}

// Received describes the network sets of all nodes.
type Received struct {
	Last  time.Time // of the last change
	Bytes int
}

func (r *fleetRun) wanted() Wanted {
	want := Wanted{Peers: r.nodes, Ready: r.nodes * tasksPerNode / connectedServices}
	if r.publish {
		want.Served = connectedServices
	}
	return want
}

// awaitState waits until all nodes have the wanted state. It returns when the last change arrived,
// but no time before the call, and how much a node has received on average since the last call.
func (r *fleetRun) awaitState(ctx context.Context, want Wanted) (done time.Time, kB float64, err error) {
	var got Received
	done, want.Quiet = time.Now(), r.settle/2
	err = await(ctx, "all nodes have their network state", r.settle/10, func(context.Context) (bool, error) {
		return true, r.c.nodes.client.Call("Nodes.CheckState", want, &got)
	})
	if got.Last.After(done) {
		done = got.Last
	}
	kB, r.sent = float64(got.Bytes-r.sent)/1000/float64(r.nodes), got.Bytes
	return done, kB, err
}

// networked returns the nodes that have a network process and are not silent.
func (n *Nodes) networked() (all []*wardenNode) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.all {
		if node, ok := m.(*wardenNode); ok && node.network != nil && !node.silent.Load() {
			all = append(all, node)
		}
	}
	return all
}

// CheckState returns an error unless all nodes have the wanted state.
func (n *Nodes) CheckState(want Wanted, got *Received) error {
	all := n.networked()
	for _, node := range all {
		node.network.mu.Lock()
		if got.Bytes += node.network.bytes; node.network.changed.After(got.Last) {
			got.Last = node.network.changed
		}
		node.network.mu.Unlock()
	}
	if time.Since(got.Last) < want.Quiet {
		return errors.New("sets still arrive")
	}
	for _, node := range all {
		if err := node.network.compare(node.zone, want); err != nil {
			return fmt.Errorf("node %s: %w", node.id, err)
		}
	}
	return nil
}

func (n *wardenNetwork) compare(zone string, want Wanted) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range slices.Concat(slices.Collect(maps.Values(n.networks))...) {
		if n.scopes[id] == nil {
			return fmt.Errorf("it lacks network %s", id)
		}
	}
	got := Wanted{Ready: want.Ready, Quiet: want.Quiet}
	for id, c := range n.scopes {
		switch content := c.read(); id {
		case network.PeersScope(zone):
			got.Peers = content.peers
		case network.PortsScope(zone):
			got.Served = content.served
		default:
			got.Ready = min(got.Ready, content.ready)
		}
	}
	if got != want {
		return fmt.Errorf("its state has %+v, want %+v", got, want)
	}
	return nil
}

// evictBesideSilence measures a removal that meets silent nodes and a large update.
func (r *fleetRun) evictBesideSilence(ctx context.Context) error {
	if !r.connected {
		return nil
	}
	var victim Victim
	nodes := r.c.nodes.client
	if err := errors.Join(nodes.Call("Nodes.Victim", 0, &victim), r.c.nodes.collect()); err != nil {
		return err
	}
	if err := nodes.Call("Nodes.Silence", SilenceArgs{Nodes: min(1000, r.nodes/6), Victim: victim.ID}, new(int)); err != nil {
		return err
	}
	// Every node hears of all tasks of a service of this size.
	if err := r.leader.op.(wardenOp).createConnected(ctx, connectedServices, min(400, r.nodes), false, true); err != nil {
		return err
	}
	if err := pause(ctx, r.settle/5); err != nil {
		return err
	}
	var last time.Time
	start := time.Now()
	if err := r.leader.op.evict(ctx, victim.ID); err != nil {
		return err
	}
	err := await(ctx, "all nodes have acknowledged the removal", fleetPeriod, func(context.Context) (bool, error) {
		return true, nodes.Call("Nodes.CheckRemoval", 0, &last)
	})
	if err == nil {
		r.add(rowRemoval, last.Sub(start).Seconds())
	}
	return err
}

// SilenceArgs says how many nodes fall silent, and whose removal the others await.
type SilenceArgs struct {
	Nodes  int
	Victim string
}

// Silence makes nodes stop sending, while their connections stay open.
func (n *Nodes) Silence(args SilenceArgs, _ *int) error {
	field, err := proto.Marshal(&api.NetworkScope{RemovePeers: []string{args.Victim}})
	for i, node := range n.networked() {
		node.silent.Store(i < args.Nodes)
		node.network.mu.Lock()
		node.network.removal = awaitedRemoval{field: string(field)}
		node.network.mu.Unlock()
	}
	return err
}

// awaitedRemoval notes when the removal of a peer arrives. The node acknowledges it at once.
type awaitedRemoval struct {
	field   string // the encoded removal; empty if none is awaited
	arrived time.Time
}

func (a *awaitedRemoval) lookIn(pieces []piece) {
	for _, p := range pieces {
		if a.field != "" && strings.HasPrefix(p.scope, network.PeersScope("")) && strings.Contains(p.encoded.Value(), a.field) {
			a.field, a.arrived = "", time.Now()
		}
	}
}

// CheckRemoval returns when the last node got the awaited removal, or an error if one lacks it.
func (n *Nodes) CheckRemoval(_ int, last *time.Time) error {
	for _, node := range n.networked() {
		node.network.mu.Lock()
		arrived := node.network.removal.arrived
		node.network.mu.Unlock()
		if arrived.IsZero() {
			return fmt.Errorf("node %s has not heard of the removal", node.id)
		}
		if arrived.After(*last) {
			*last = arrived
		}
	}
	return nil
}
