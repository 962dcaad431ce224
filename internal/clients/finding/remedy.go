package finding

import (
	"os"
	"strings"

	"warden/api"
	"warden/internal/shellword"
	"warden/policy"
)

// A Remedy is a command that mends a finding, or shows its cause. Clients take remedies from their
// own declarations, and never from a text, because a text may quote a node.
type Remedy struct {
	Text    string // says when to run the command, and what it costs
	Command string // has placeholders, as a kind's text has
	// Right is what the command needs. It is empty for a command that runs on the host of the
	// finding's node.
	Right policy.Right
	// Name stands for the remedy in the rows of the manual, which then states the remedy only once.
	Name string

	isInLine bool
}

func do(right policy.Right, text, command string) Remedy {
	return Remedy{Text: text, Command: command, Right: right}
}

func see(text, command string) Remedy     { return do(policy.View, text, command) }
func asAdmin(text, command string) Remedy { return do(policy.Administer, text, command) }
func atHost(text, command string) Remedy  { return do("", text, command) }

// inLine makes a remedy a part of the finding's own line. The remedy then also reaches pipes, logs
// and clients that do not know the kind.
func inLine(r Remedy) Remedy {
	r.isInLine = true
	return r
}

// named gives a name to a remedy that many kinds share.
func named(name string, r Remedy) Remedy {
	r.Name = name
	return r
}

// Sentence returns the remedy as words with the filled command, and without a full stop.
func (r Remedy) Sentence(about map[string]string) string {
	command, _ := r.Fill(about)
	return r.Text + r.Where() + ": `" + command + "`"
}

// Where returns the words that follow Text if the command must run on a certain host.
func (r Remedy) Where() string {
	if r.Right == "" {
		return " (on that host)"
	}
	return ""
}

// Fill puts the objects of a finding into the command, quoted for a shell. A placeholder without a
// value appears in capitals, and isWhole is then false.
func (r Remedy) Fill(about map[string]string) (command string, isWhole bool) {
	isWhole = true
	command = os.Expand(r.Command, func(name string) string {
		if value := about[name]; value != "" && !strings.HasPrefix(value, "-") {
			return shellword.Quote(value)
		}
		isWhole = false
		return strings.ToUpper(name)
	})
	return command, isWhole
}

// Ready returns the remedies of f that can be pasted as they are. It stops at the first one that
// cannot, so that a harmful remedy never appears without the safer ones.
func Ready(f *api.Finding) []Remedy {
	all := KindOf(f).Remedies
	for i, r := range all {
		if _, isWhole := r.Fill(f.GetAbout()); !isWhole {
			return all[:i]
		}
	}
	return all
}

// Several kinds share these remedies. The dashboard chooses among the exported ones, because it
// knows more about each node and service than a finding says.
var (
	AskDaemon     = named("ask the daemon", atHost("Ask the node's daemon, and start it if it does not answer", "wardenctl status"))
	Unlock        = named("unlock", atHost("If the manager is locked, unlock it", "wardenctl swarm unlock"))
	RemoveWorker  = do(policy.Drain, "If it is lost for good, remove it", "wardenctl node rm $Node")
	RemoveManager = asAdmin("If it is lost for good, remove it", "wardenctl node rm --force $Node")
	SeeTasks      = named("see the tasks", see("See the service's tasks and their errors", "wardenctl service ps $Service"))
	Explain       = named("see why tasks wait", see("See why each node refuses the tasks", "wardenctl service explain $Service"))
	ReadLogs      = named("read the logs", do(policy.Logs, "Read what the tasks have printed", "wardenctl service logs --tail 50 $Service"))
	RollBack      = do(policy.Deploy, "Go back to the last version that worked", "wardenctl service rollback $Service")
	Continue      = do(policy.Deploy, "When the cause is gone, continue the update", "wardenctl service update $Service")

	askWhy        = atHost("See the cause, and what to do about it", "wardenctl status")
	seeNodes      = named("see the nodes", see("See the nodes", "wardenctl node ls"))
	seeVolumes    = named("see the volumes", see("See the volumes", "wardenctl volume ls"))
	seeZone       = named("see the zone", see("See the zone's rules", "wardenctl zone inspect $Zone"))
	seeCA         = see("See the CAs, and which nodes use the new ones", "wardenctl swarm ca --status")
	seeIdentities = named("see the identities", see("See the workload CA and its certificates", "wardenctl identity status"))
	checkNetwork  = named("check the network", do(policy.Deploy, "Check the network of each node", "wardenctl network check"))
	replaceCA     = named("see how to replace the CA", see("See how to replace the CA", "wardenctl swarm ca --help"))
	startRound    = do(policy.Deploy, "When the cause is gone, start a round", "wardenctl service update --force $Service")
	addManager    = asAdmin("Mint a token for another manager", "wardenctl swarm join-token --uses 1 manager")
	forwardLogs   = asAdmin("Forward the zone's logs", "wardenctl zone update --log-forward tcp+tls://$Host:6514 $Zone")
	reconnect     = atHost("If all managers have new addresses, name one of them", "wardenctl swarm reconnect $Address")
	reconnectNew  = asAdmin("If all managers were replaced, get the command for the node from a present manager",
		"wardenctl swarm reconnect-command")
	removeKey = asAdmin("Remove the key, which locks out whoever uses it", "wardenctl operator update $Operator --key-rm $Key")
)
