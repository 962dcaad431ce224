package nodes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/shellword"
	"warden/store"
)

// This file handles a theft that is noticed late: the node was removed or has changed its name, or
// the cluster was restored.

func removalTime(t *api.Tombstone) string { return warden.FormatTime(time.Unix(0, t.RemovedNs)) }

// markedLate reports whether the node was marked as compromised after its removal. The only other
// change that raises a tombstone's version is a reset of the cluster's time.
func markedLate(t *api.Tombstone) bool { return t.GetMeta().GetVersion() > 1 }

// removedAs returns the removed nodes that the reference names, the last removal first.
func removedAs(v *store.View, ref string) []*api.Tombstone {
	found := slices.DeleteFunc(slices.Clone(v.Tombstones()), func(t *api.Tombstone) bool {
		return !strings.EqualFold(t.Hostname, ref) && (len(ref) < warden.IDPrefixMin || !strings.HasPrefix(t.Id, ref))
	})
	slices.SortStableFunc(found, func(a, b *api.Tombstone) int { return cmp.Compare(b.RemovedNs, a.RemovedNs) })
	return found
}

func describeRemoved(all []*api.Tombstone) string {
	var names []string
	for _, t := range all {
		names = append(names, t.Id+" (removed at "+removalTime(t)+")")
	}
	return report.Some(names)
}

// findRenamed says how to find the ID of a node that had the name earlier.
func findRenamed(name string) string {
	return "a node can change its own host name: `wardenctl node ls` shows the present names, " +
		"and `wardenctl audit ls --kind node --object " + shellword.Quote(warden.Clip(name)) +
		" --format '{{.ID}} {{.Name}}'` the ID of each node that had this one"
}

// findForRemoval returns either the node that the request names, or the tombstone that the request
// marks as compromised. A present node takes precedence over a removed one of the same name.
func findForRemoval(v *store.View, op string, r *api.RemoveNodeRequest) (*api.Node, *api.Tombstone, error) {
	t := v.Tombstone(r.Reference)
	if t == nil {
		id, err := v.Resolve(api.Kind_KIND_NODE, r.Reference)
		if warden.CodeOf(err) != warden.CodeNotFound {
			return v.Node(id), nil, err
		}
		switch found := removedAs(v, r.Reference); {
		case len(found) == 0 && warden.HintOf(err) != "":
			return nil, nil, warden.Hint(err, warden.HintOf(err)+"; "+findRenamed(r.Reference))
		case len(found) == 0 || !r.Compromised:
			return nil, nil, warden.Hint(err, findRenamed(r.Reference))
		case len(found) > 1:
			return nil, nil, warden.Hint(err,
				"for a node that was removed, give its ID: "+describeRemoved(found)+". Also, "+findRenamed(r.Reference))
		default:
			t = found[0]
		}
	}
	if r.Compromised && !t.Compromised {
		return nil, t, nil
	}
	err := warden.Errorf(warden.CodeNotFound, op, "it was removed at %s", removalTime(t))
	if r.Reference != t.Id {
		err = warden.Hint(err, "you may mean another node, because "+findRenamed(r.Reference))
	}
	return nil, nil, err
}

// markCompromised plans the change of a tombstone. Its effects are those of the removal of a
// compromised node, because the apply and the leader derive them from the tombstone.
func markCompromised(s *core.Call, v *store.View, op string, t *api.Tombstone) (core.Change, *eviction, error) {
	next := api.Clone(t)
	next.Compromised = true
	c := core.Change{Kind: api.Kind_KIND_TOMBSTONE, ID: t.Id, Name: t.Hostname, Action: "mark node as compromised",
		Ops: []*api.Operation{store.Put(next, t.Meta.Version)}}
	if err := s.Authorise(v, c.Ops...); err != nil {
		return c, nil, warden.Hint(warden.Wrap(op, err), "the node was removed at "+removalTime(t)+
			": ask an admin to run `wardenctl node rm --compromised --rotate "+t.Id+"`")
	}
	n := store.RemovedNode(t)
	c.Ops = append(c.Ops, revokeHostTokens(s, v, n, time.Now().UnixNano())...)
	return c, &eviction{tombstone: t, node: n, knew: t.WasManager, tasks: v.TasksByNode(t.Id)}, nil
}

// reportDoubts adds what the cluster does not know about a compromised node. ref is the reference
// in the request.
func reportDoubts(reply *api.RemoveNodeReply, v *store.View, e *eviction, ref string) {
	t := e.tombstone
	others := slices.DeleteFunc(removedAs(v, ref), func(o *api.Tombstone) bool { return o.Id == t.Id || o.Compromised })
	if len(others) > 0 {
		reply.Warnings = append(reply.Warnings, "other nodes had this name. If one of them is compromised, repeat the command with its ID: "+
			describeRemoved(others))
	}
	if markedLate(t) {
		reply.Done = slices.Insert(reply.Done, 0, "marked the node as compromised. It was removed at "+removalTime(t))
		if t.JoinedNs == 0 {
			reply.Todo = append(reply.Todo, "check the tokens in `wardenctl swarm token ls`, and the nodes that have joined since the theft: "+
				"the cluster does not know the token with which this node joined")
		}
		if strings.EqualFold(ref, t.Hostname) {
			reply.Warnings = append(reply.Warnings,
				fmt.Sprintf("no present node has this name, so the command has marked node %s, which was removed at %s. "+
					"Check that you meant this node, because %s", t.Id, removalTime(t), findRenamed(ref)))
		}
	}
	if markedLate(t) {
		search := "wardenctl audit ls --kind exposure --object " + t.Id
		if e.knew {
			search = "wardenctl audit ls --kind secret"
		}
		reply.Todo = append(reply.Todo,
			clusterhealth.AboutIncomplete+"it lacks the versions and registry passwords that were removed or replaced. "+
				"`"+search+"` shows those that the audit log still has")
	}
	// If the time of the join is unknown, the node counts as older than the restore.
	if r := v.Cluster().GetRestore(); r != nil && e.node.GetMeta().GetCreatedNs() <= r.KnownNs && t.RemovedNs > r.KnownNs {
		source := "from a backup, without an export of the audit log"
		if r.Exported {
			source = "from a backup and an export of the audit log"
		}
		step := "Rotate the secrets of each service that ran in zone " + t.Zone + " during that time"
		if e.knew {
			step = "Revoke each value that was stored during that time"
		}
		reply.Todo = append(reply.Todo,
			fmt.Sprintf("%sthe cluster was restored %s, and does not know what the node got between %s and the restore. %s",
				clusterhealth.AboutIncomplete, source, warden.FormatTime(time.Unix(0, r.KnownNs)), step))
	}
}

// checkAdminsWork returns the steps against an attacker's changes which no rotation undoes, such
// as a new recipient of backups.
func checkAdminsWork() []string {
	return []string{
		"check `wardenctl backup recipient ls`, and remove each key that is not yours: " +
			"the removed manager may have added a recipient, who can read every later backup",
		"check `wardenctl oidc ls`, and the bindings in `wardenctl operator inspect`: " +
			"the removed manager may have added an issuer, keys for one, or a binding",
		"check the root CA in `wardenctl swarm ca`, and the outside hosts in `wardenctl identity status`: " +
			"the removed manager may have replaced the root or issued identities",
		"also build a new cluster, unless you know that the manager was locked the whole time: " +
			"the attacker could have entered other nodes. See docs/secure/threats.md#a-compromised-manager",
	}
}
