// Package volumehint spells the commands that hints about volumes offer. Each result is in
// backticks, and its arguments are quoted for a shell.
package volumehint

import (
	"fmt"

	"warden/internal/shellword"
)

// AnyNode stands for a node that the operator has to choose.
const AnyNode = "NODE"

// Unlock is the whole advice about a silent manager that may be locked. Its tasks and its data are
// then unharmed, so no command that gives the data up may follow. A stolen host looks the same, and
// must not get the key.
const Unlock = "that manager may only be locked, with its tasks still running: if you still control its host, " +
	"run `wardenctl swarm unlock` there. If the host is dead or stolen, follow docs/start/incident.md"

// command formats a command line with quoted arguments.
func command(format string, args ...string) string {
	words := make([]any, len(args))
	for i, arg := range args {
		words[i] = shellword.Quote(arg)
	}
	return "`" + fmt.Sprintf(format, words...) + "`"
}

// Move moves volumes of one node together.
func Move(from, to string, volumes ...string) string {
	format := "wardenctl volume move --node %s --to %s"
	for range volumes {
		format += " %s"
	}
	return command(format, append([]string{from, to}, volumes...)...)
}

// Restore restores a backup. slot is SERVICE.SLOT, or empty if the managers can choose the slot.
func Restore(node, slot, volume string) string {
	if slot == "" {
		return command("wardenctl volume restore --identity KEYFILE --node %s %s FILE", node, volume)
	}
	return command("wardenctl volume restore --identity KEYFILE --node %s --for %s %s FILE", node, slot, volume)
}

// Copy replaces the data of one node's volume with that of another node, which keeps its own.
func Copy(from, to, volume string) string {
	return command(`d=$(mktemp -dp .) && age-keygen -o $d/key && `+
		`wardenctl volume backup --recipient "$(age-keygen -y $d/key)" --node %[1]s %[3]s $d/copy && `+
		`wardenctl volume restore --identity $d/key --node %[2]s %[3]s $d/copy && rm -r $d`, from, to, volume)
}

// Import copies a volume of the local Docker Engine to a node. If the engine does not answer, tar
// does not run, and the restore refuses the empty input.
func Import(node, volume string) string {
	return command(`(d=$(docker volume inspect -f '{{.Mountpoint}}' %[2]s) && tar -C "$d" --xattrs -c .) | `+
		`wardenctl volume restore --node %[1]s %[2]s -`, node, volume)
}

// Delete deletes a volume's data, even if a task waits for it.
func Delete(node, volume string) string {
	return command("wardenctl volume rm --force --node %s %s", node, volume)
}

// Constrain binds a service to a host.
func Constrain(service, hostname string) string {
	return command("wardenctl service update --constraint-add %s %s", "node.hostname=="+hostname, service)
}
