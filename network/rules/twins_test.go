package rules

import (
	"fmt"
	"net/netip"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/network/ipv6"
)

// inBothFamilies lists the tests that also run over IPv6. They are written for IPv4. Over IPv6, the
// zone allows that family, every host outside the pools also has a twin of its address, and the lab
// calls the twins.
var inBothFamilies = []func(*testing.T){
	// published ports
	TestPaths, TestWithoutEgress, TestServiceMoves, TestPeerGoes, TestPortsOfTheirOwn, TestNodeMovesToAnotherTunnel,
	TestTaskCallsHostModePort, TestTaskCallsAnotherZone, TestProgramKeepsItsPort, TestPortIsWithheldFromAnEarlierTable,
	TestSteadySenders, TestSteadySenderBecomesANode, TestSteadySenderAfterAFlush, TestSteadyPeerOfAProgram, TestGoodFlowsStay,
	TestNodeIsRemovedDuringARestart, TestTaskIsAttachedAgain,
	// isolation
	TestEgressList, TestEgressListCutsConnections, TestLongestEgressList, TestPeersOpenNoWayOut, TestNoHostBecomesARouter,
	TestNothingPassesWithoutTheTable, TestForbiddenConnectionsEndWithTheReload, TestOutdatedTableLeavesNoConnection,
	TestGuardedPaths, TestBridgesKeepSwitching, TestCallsWithoutARouteAreReset, TestTasksUseALateRoutingTable,
	// other firewalls
	TestDocker, TestFirewall, TestOperatorsRulesHold, TestOwnedTables, TestEngineBridges,
	// repairs
	TestMendLeavesWhatIsRight, TestOpenConnectionsSurvive, TestPolicyRulesComeBack, TestRemove,
	TestSavedRulesetLoadsAtBoot, TestSavedRulesetLoadsAgain,
}

func TestOverIPv6(t *testing.T) {
	for _, test := range inBothFamilies {
		name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		t.Run(name[strings.LastIndex(name, ".")+1:], test)
	}
}

// familyUnder returns the family in which a test's lab calls. It is IPv6 if the test has OverIPv6
// in its name, or in that of a parent.
func familyUnder(t testing.TB) family {
	if strings.Contains(t.Name(), "OverIPv6") {
		return v6
	}
	return v4
}

var (
	ipv4Text = regexp.MustCompile(`(\d+\.\d+\.\d+\.\d+)(?:/(\d+))?(:?)`)
	// twinless has the addresses that have no twin: the pools, and those that never leave a host.
	twinless = prefixes([]string{"10.192.0.0/12", "172.30.0.0/16", "127.0.0.0/8", "169.254.0.0/16"})
)

// twinOf replaces the addresses and prefixes in a text with their twins, if the test runs over
// IPv6. The twin of 10.99.0.100/24 is 2001:db8:a63::64/64.
func twinOf(t testing.TB, text string) string {
	if familyUnder(t) == v4 {
		return text
	}
	return ipv4Text.ReplaceAllStringFunc(text, func(found string) string {
		parts := ipv4Text.FindStringSubmatch(found)
		a := netip.MustParseAddr(parts[1])
		if contains(twinless, a) {
			return found
		}
		b := a.As4()
		text := netip.AddrFrom16([16]byte{0x20, 0x01, 0x0d, 0xb8, b[0], b[1], 0, b[2], 15: b[3]}).String()
		switch bits, err := strconv.Atoi(parts[2]); {
		case err != nil:
		case bits == 0:
			text = "::/0"
		default:
			text += fmt.Sprint("/", map[int]int{16: 48, 24: 64, 31: 127, 32: 128}[bits])
		}
		if parts[3] != "" {
			return "[" + text + "]:"
		}
		return text
	})
}

// withTwin returns a text, and its twin if that differs.
func withTwin(t testing.TB, text string) []string {
	return slices.Compact([]string{text, twinOf(t, text)})
}

// answerOf returns the expected answer if a call to the address goes to its twin. The server then
// sees another address for a caller from the cluster.
func answerOf(t testing.TB, to, want string) string {
	server, caller, isAnswer := strings.Cut(want, " sees ")
	if !isAnswer || twinOf(t, to) == to {
		return want
	}
	a := netip.MustParseAddr(caller)
	switch isNodes := a.As4()[3] == 1; {
	case !contains(twinless, a):
		return twinOf(t, want)
	case isNodes:
		return server + " sees " + ipv6.Hidden.String()
	}
	return server + " sees " + ipv6.OfTask(a).String()
}

// taskAt returns the address and port at which the lab's family has a task or a node of the pools.
func (l *lab) taskAt(at string) string {
	a := netip.MustParseAddrPort(at)
	return netip.AddrPortFrom(pick(familyUnder(l), a.Addr(), ipv6.OfTask(a.Addr())), a.Port()).String()
}

// onlyInIPv4 returns the answer for a call that IPv6 does not carry.
func (l *lab) onlyInIPv4(want string) string { return pick(familyUnder(l), want, refused) }

// withIPv6 returns a set as managers send it if the zone allows IPv6, and all tasks listen on it.
func withIPv6(t testing.TB, set *api.NetworkSet) *api.NetworkSet {
	set = api.Clone(set)
	if s := set.Settings; s != nil {
		s.Ipv6Allowed = true
	}
	twins := func(ips []string) (all []string) {
		for _, ip := range ips {
			all = append(all, withTwin(t, ip)...)
		}
		return all
	}
	for _, scope := range set.Scopes {
		for _, p := range scope.PutPeers {
			p.Ips, p.SaidIps = twins(p.Ips), twins(p.SaidIps)
		}
		for _, task := range scope.PutTasks {
			task.Ipv6 = &api.TaskIPv6{Silent: task.Silent}
		}
	}
	return set
}
