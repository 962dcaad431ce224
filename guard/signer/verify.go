package signer

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/guard"
)

// State says how a host's chain compares with the folder's chain, or why that is unknown.
type State string

// The states of a host.
const (
	Current     State = "current"
	Behind      State = "behind"
	Ahead       State = "ahead"
	OtherBranch State = "other branch"
	NoAnswer    State = "no answer" // the managers name the host, but bring no statement
	Unsigned    State = "unsigned"  // the statement is not fresh, or lacks the zone key's signature
	Missing     State = "missing"   // only the caller's list names the host
)

// answersMax bounds the answers that a manager can make Verify keep.
const answersMax = 100_000

// Verdict is the result of Verify for one host. Its texts may have control characters.
type Verdict struct {
	Host  string
	State State
	// Statement is nil unless it is verified. Without it, Host is not the node's own word.
	Statement *api.NodeStatement
	// Running names the orders and versions of the host's tasks.
	Running  []string
	Problems []string
	// NewerKey is true if the host has a newer zone key than the one that the charter names.
	NewerKey bool
}

// Well reports whether the host has the newest entry and no problems, such as outdated tasks.
func (v *Verdict) Well() bool { return v.State == Current && len(v.Problems) == 0 }

// Verify asks the zone's nodes for fresh statements, and returns verdicts, sorted by host. Managers
// can leave a node out, which only the caller's own list of hosts reveals. The list may be empty.
func (z *Zone) Verify(ctx context.Context, control api.ControlClient, hosts []string) ([]*Verdict, error) {
	nonce := make([]byte, guard.NonceBytes)
	rand.Read(nonce)
	stream, err := control.VerifyZone(ctx, &api.VerifyZoneRequest{Zone: z.Name(), Nonce: nonce})
	if err != nil {
		return nil, err
	}
	var verdicts []*Verdict
	for range answersMax {
		reply, err := stream.Recv()
		if err == io.EOF {
			return compareHosts(verdicts, hosts), nil
		} else if err != nil {
			return nil, err
		}
		verdicts = append(verdicts, judge(z.charter, nonce, reply))
	}
	return nil, warden.Errorf(warden.CodeTooLarge, "verifying zone "+z.Name(), "the managers have sent %d answers", answersMax)
}

func judge(c *guard.Charter, nonce []byte, reply *api.VerifyZoneReply) *Verdict {
	claimed := warden.Clip(reply.Hostname)
	if reply.Statement == nil {
		return &Verdict{Host: claimed, State: NoAnswer, Problems: []string{fmt.Sprintf("the managers say %.200q", reply.Error)}}
	}
	s, err := c.Statement(reply.Statement, nonce)
	if err != nil {
		return &Verdict{Host: claimed, State: Unsigned, Problems: []string{err.Error()}}
	}
	v := &Verdict{Host: s.Hostname, State: Current, Statement: s}
	// A node signs with each of its keys, and with the newest key last.
	signatures := reply.Statement.Signatures
	_, err = c.Statement(&api.SignedStatement{Body: reply.Statement.Body, Signatures: signatures[len(signatures)-1:]}, nonce)
	v.NewerKey = err != nil
	switch length := s.Report.GetLength(); {
	case length > c.Length():
		v.State = Ahead
	case c.PinAt(length) != guard.HashOf(s.Report.GetPin()):
		v.State = OtherBranch
	case length < c.Length():
		v.State = Behind
	}
	if trouble := s.Report.GetTrouble(); trouble != "" {
		v.Problems = append(v.Problems, "starts no task: "+trouble)
	}
	if s.NetworkLag != "" {
		v.Problems = append(v.Problems, "network may be outdated: "+s.NetworkLag)
	}
	counts, outdated := map[string]int{}, false
	for _, t := range s.Tasks {
		text, current := describeTask(c, t)
		counts[text]++
		outdated = outdated || !current
	}
	for _, text := range slices.Sorted(maps.Keys(counts)) {
		if n := counts[text]; n > 1 {
			text = fmt.Sprintf("%d x %s", n, text)
		}
		v.Running = append(v.Running, text)
	}
	if outdated && v.State != Ahead {
		v.Problems = append(v.Problems, "runs outdated tasks")
	}
	return v
}

// describeTask names a task's order and versions. current is true if the task has the newest order,
// and the versions that this order asks for.
func describeTask(c *guard.Charter, t *api.StatedTask) (text string, current bool) {
	current = true
	mark := func(listed, newest bool) string {
		current = current && listed && newest
		switch {
		case !listed:
			return " (not listed)"
		case !newest:
			return " (not the newest)"
		}
		return ""
	}
	service, h := t.Order.GetService(), guard.HashOf(t.Order.GetHash())
	o := c.Order(h)
	text = service + "@" + h.Short() + mark(o != nil, o == newest(c, service))
	var values []string
	seen := map[string]int{}
	for _, v := range t.Values {
		line, name := c.Value(v.Config, v.Name, v.Version), fmt.Sprintf("%s@%d", v.Name, v.Version)
		// Each reference that pins the version accounts for only one of the task's files.
		seen[ValueName(v)]++
		if line != nil && seen[ValueName(v)] <= pins(o, v) {
			values = append(values, name+" (pinned)")
		} else {
			values = append(values, name+mark(line != nil, line == c.Value(v.Config, v.Name, 0)))
		}
	}
	if len(values) > 0 {
		text += " [" + strings.Join(values, " ") + "]"
	}
	return text, current
}

// pins counts the references of the order, which may be nil, that ask for exactly this version.
func pins(o *guard.Order, v *api.ValueLine) (n int) {
	if o == nil {
		return 0
	}
	for _, r := range filesOf(o.Spec.GetTask(), v.Config) {
		if r.SecretName == v.Name && r.Version == v.Version {
			n++
		}
	}
	return n
}

// compareHosts marks duplicates, with which a manager could cover for a hidden node, and compares
// the verdicts with the caller's list.
func compareHosts(verdicts []*Verdict, hosts []string) []*Verdict {
	answers, expected := map[string]int{}, map[string]bool{}
	for _, v := range verdicts {
		answers[strings.ToLower(v.Host)]++
	}
	for _, host := range hosts {
		name := strings.ToLower(host)
		if answers[name] == 0 && !expected[name] {
			verdicts = append(verdicts, &Verdict{Host: host, State: Missing, Problems: []string{"the managers do not name this host"}})
		}
		expected[name] = true
	}
	for _, v := range verdicts {
		name := strings.ToLower(v.Host)
		if answers[name] > 1 {
			v.Problems = append(v.Problems, "duplicate host name")
		}
		if len(hosts) > 0 && !expected[name] {
			v.Problems = append(v.Problems, "not in your list of hosts")
		}
	}
	slices.SortStableFunc(verdicts, func(a, b *Verdict) int { return cmp.Compare(a.Host, b.Host) })
	return verdicts
}

// ParseHosts reads names that commas or white space separate. A # starts a comment.
func ParseHosts(data []byte) (hosts []string) {
	separators := strings.NewReplacer(",", " ", ";", " ", `"`, " ")
	for _, line := range textLines(data) {
		line, _, _ = strings.Cut(line, "#")
		hosts = append(hosts, strings.Fields(separators.Replace(line))...)
	}
	return hosts
}
