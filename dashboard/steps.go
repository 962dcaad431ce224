package dashboard

import (
	"cmp"
	"net"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/policy"
)

// plainWord matches a word that no shell interprets and that wardenctl cannot take for a flag.
var plainWord = lazy.Regexp(`^[0-9A-Za-z][0-9A-Za-z._:/-]*$`)

// step returns a step with a command for this cluster. Each %s in the command stands for one of the
// words. The cluster accepts only plain words as names. If a word is not plain all the same, the
// step has no command.
func (s *scene) step(text, command string, words ...string) step {
	for _, word := range words {
		if !plainWord().MatchString(word) {
			return step{Text: text}
		}
		command = strings.Replace(command, "%s", word, 1)
	}
	return step{text, strings.TrimSpace("wardenctl "+s.flags) + " " + command}
}

// needing adds the role to a step that the operator may not take.
func (s *scene) needing(right policy.Right, zone string, st step) step {
	if !s.holds(right, zone) {
		st.Text += " (needs the role " + policy.LeastGrant(right, zone).GetRole() + ")"
	}
	return st
}

// needsAdmin reports whether only admins may change the node.
func needsAdmin(n *api.Node) bool { return isManager(n) || n.GetWasManager() }

// onNode is like needing for a change of a node.
func (s *scene) onNode(n *api.Node, right policy.Right, text, command string) step {
	zone := n.GetZone()
	if needsAdmin(n) {
		zone = ""
	}
	return s.needing(right, zone, s.step(text, command, n.GetId()))
}

// atHost returns a step with a command for the socket of the node. It names the host by its
// address, because a node chooses its host name freely.
func atHost(n *api.Node, text, command string) step {
	host, _, _ := net.SplitHostPort(n.GetAddress())
	switch host = cmp.Or(host, n.GetIp()); {
	case host == "localhost" || net.ParseIP(host).IsLoopback() || host == "":
		return step{Text: text + ": run `wardenctl " + command + "` at that node's socket"}
	case strings.Contains(host, ":") && net.ParseIP(host) != nil:
		return step{text, "wardenctl --host 'ssh://[" + host + "]' " + command}
	case plainWord().MatchString(host):
		return step{text, "wardenctl --host ssh://" + host + " " + command}
	}
	return step{Text: text}
}

// reference returns the word with which a command names a record. That is the name, unless the name
// could be the ID of another record.
func reference(name, id string) string {
	if warden.ValidID(name) {
		return id
	}
	return name
}
