package hostsetup

import (
	"fmt"
	"regexp"
	"strings"

	"warden/api"
)

// Ports are the ports that a host must open.
type Ports struct {
	Manager    string       // TCP; empty on a worker
	DataPath   api.DataPath // 0 on a manager without root, which has no tunnels
	Prometheus []string     // TCP
}

// A Firewall knows how one program opens ports.
type Firewall struct {
	heading string
	// open is a format for a protocol and ports. openTo also takes the caller's address.
	open, openTo string
	through      string // stands between the ends of a range of ports
	last         string // the command that applies the others, if one is needed
}

// FindFirewall returns the host's firewall. ask runs a command that changes nothing, and returns
// its output, or "" if it fails.
func FindFirewall(ask func(args ...string) string) Firewall {
	const run = "To open this host's firewall, run:"
	const save = "To open this host's firewall, run these commands, and add the rules to those that it loads at boot:"
	ufw := Firewall{heading: run, open: "ufw allow %[2]s/%[1]s",
		openTo: "ufw allow from %[3]s to any port %[2]s proto %[1]s", through: ":"}
	status := ask("ufw", "status")
	if strings.Contains(status, "Status: active") {
		return ufw
	}
	if ask("firewall-cmd", "--state") != "" {
		return Firewall{heading: run, open: "firewall-cmd --permanent --add-port=%[2]s/%[1]s", through: "-", last: "firewall-cmd --reload",
			openTo: "firewall-cmd --permanent --add-rich-rule='rule family=ipv4 source address=%[3]s port port=%[2]s protocol=%[1]s accept'"}
	}
	if regexp.MustCompile(`DROP|REJECT`).MatchString(ask("iptables", "-S", "INPUT")) {
		return Firewall{heading: save, open: "iptables -I INPUT -p %s --dport %s -j ACCEPT", through: ":",
			openTo: "iptables -I INPUT -p %s --dport %s -s %s -j ACCEPT"}
	}
	tables := regexp.MustCompile(`(?ms)^table ((?:ip|inet) [\w-]+) \{(.*?)^\}`)
	inputs := regexp.MustCompile(`(?ms)^\tchain ([\w-]+) \{\s+type filter hook input(.*?)^\t\}`)
	for _, table := range tables.FindAllStringSubmatch(ask("nft", "--terse", "list", "ruleset"), -1) {
		for _, chain := range inputs.FindAllStringSubmatch(table[2], -1) {
			if !strings.Contains(table[1], " warden") && regexp.MustCompile(`\b(drop|reject)\b`).MatchString(chain[2]) {
				rule := "nft insert rule " + table[1] + " " + chain[1] + " %s dport %s "
				return Firewall{heading: save, open: rule + "accept", openTo: rule + "ip saddr %s accept", through: "-"}
			}
		}
	}
	if status != "" {
		ufw.heading = "This host's firewall is off. Before you enable ufw, allow SSH, and run:"
		return ufw
	}
	return Firewall{heading: "No firewall was found on this host. In the firewall of your network, allow:",
		open: "%[2]s/%[1]s", openTo: "%[2]s/%[1]s from %[3]s", through: "-"}
}

// Advice returns the text that says how to open the ports. Pure.
func (f Firewall) Advice(p Ports) string {
	block := func(heading string, commands []string) string {
		if len(commands) == 0 {
			return ""
		}
		if f.last != "" {
			commands = append(commands, f.last)
		}
		return heading + "\n    " + strings.Join(commands, "\n    ") + "\n"
	}
	var nodes, prometheus []string
	if p.Manager != "" {
		nodes = append(nodes, fmt.Sprintf(f.open, "tcp", p.Manager))
	}
	if ports := p.DataPath.Ports(); p.DataPath != 0 {
		nodes = append(nodes, fmt.Sprintf(f.open, "udp", fmt.Sprint(ports[0], f.through, ports[1])))
	}
	for _, port := range p.Prometheus {
		prometheus = append(prometheus, fmt.Sprintf(f.openTo, "tcp", port, "PROMETHEUS"))
	}
	return block(f.heading, nodes) + block("For alerts, admit only the address of your Prometheus:", prometheus)
}
