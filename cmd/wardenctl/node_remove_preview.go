package main

import (
	"context"
	"fmt"
	"time"

	"warden/api"
	"warden/clusterhealth"
)

// This file says what the removal of a node will stop, before the node is removed. The client works
// that out from the records, because an older manager would take a request for a dry run as a
// request to remove the node.

// stoppages lists what stops working when a node that is or was a manager is removed. folders is
// true if Docker folders are among them. It reads the manager's own copy, and so needs no leader.
func (d *daemon) stoppages(ctx context.Context) (lines []string, folders bool, err error) {
	clusters, err := listed(ctx, d, api.Kind_KIND_CLUSTER, true, (*api.Object).GetCluster)
	if err != nil || len(clusters) == 0 {
		return nil, false, err
	}
	cluster := clusters[0]
	if len(cluster.GetApiCaCert()) > 0 { // Otherwise the manager may be too old to have operators.
		operators, err := listed(ctx, d, api.Kind_KIND_OPERATOR, true, (*api.Object).GetOperator)
		if err != nil {
			return nil, false, err
		}
		if owners := clusterhealth.FolderOwners(cluster, operators, time.Now()); owners != "" {
			folders = true
			lines = append(lines, "the Docker folders of these operators, until they run `wardenctl context export --docker CONTEXT FOLDER` again: "+owners)
		}
	}
	lines = append(lines, "all join tokens and invitations, including the tokens of hosts that join by themselves")
	if cluster.GetWorkloadCa() != nil {
		lines = append(lines, "outside programs that talk to tasks with identities, unless they get the new output of `wardenctl identity bundle`")
	}
	if len(cluster.GetAuditKeys()) > 0 {
		lines = append(lines, "auditors' checks of new audit records, until they have the new key from `wardenctl audit key`")
	}
	return lines, folders, nil
}

func stoppagesHead(n *api.Node) string {
	return fmt.Sprintf("The removal of %s replaces the keys that it knew as a manager. These stop working:", clean(n.GetHostname()))
}

// askAboutFolders says what will stop if the removal breaks Docker folders, and asks at a terminal
// whether to go on. If the records cannot be read, the removal explains what is wrong.
func (c *cli) askAboutFolders(ctx context.Context, d *daemon, ref string, force bool) error {
	n, _, err := d.node(ctx, ref, true)
	if err != nil || !n.GetWasManager() || !force && n.GetDesiredRole() == api.Role_ROLE_MANAGER {
		return nil
	}
	lines, folders, err := d.stoppages(ctx)
	if err != nil || !folders {
		return nil
	}
	writeLines(c.stderr, stoppagesHead(n), lines)
	defer c.signing.deadline.pause()()
	return c.confirm(ctx, "Remove the node now?")
}

// previewRemoval prints what the removal of the node would stop.
func (c *cli) previewRemoval(ctx context.Context, d *daemon, ref string, compromised bool) error {
	n, state, err := d.node(ctx, ref, false)
	if err != nil {
		return err
	}
	var lines []string
	head := fmt.Sprintf("When %s is removed, these stop working:", clean(n.GetHostname()))
	switch {
	case n.GetWasManager():
		if lines, _, err = d.stoppages(ctx); err != nil {
			return err
		}
		head = stoppagesHead(n)
	case compromised:
		lines = append(lines, fmt.Sprintf("the join tokens that its host can have, including all for a %s in zone %s", n.GetRole().Word(), n.GetZone()))
		if n.GetHadIdentity() {
			lines = append(lines, "outside programs that talk to tasks with identities, until they get the new output of `wardenctl identity bundle`")
		}
	}
	writeLines(c.stdout, head, append(lines, "the node's own tasks"))
	writeLines(c.stdout, "The node is down, and may still have these secrets:", state.GetKeptSecrets())
	losses, err := d.volumeLosses(ctx, n)
	writeLines(c.stdout, lossesHead(n), losses)
	return err
}
