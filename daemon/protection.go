package daemon

import (
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/internal/cgroups"
	"warden/internal/running/protection"
	"warden/internal/sandbox"
	"warden/tmpfsmount"
)

// protection returns this manager's report on how its host guards its keys.
func (rep *reporter) protection(i *identity) *api.KeyProtection {
	id, _ := i.now()
	p := &api.KeyProtection{AutoUnlock: id.HostKey != nil, Notes: rep.hostNotes()}
	if _, err := rep.unlocker.program.get(); err != nil {
		p.ProgramFailure = strings.ToValidUTF8(err.Error()+"; "+warden.HintOf(err), "")
	}
	return p
}

// hostNotes returns the weaknesses of this host that do not keep the node from working.
func (rep *reporter) hostNotes() []string {
	notes := rep.cfg.accountNotes()
	if can, v2 := cgroups.CanSwap(os.DirFS("/")); can {
		remedy := "turn swap off, unless it is encrypted"
		if v2 {
			remedy = "set MemorySwapMax=0 in the daemon's systemd unit, or " + remedy
		}
		notes = append(notes, "the daemon's memory can be swapped, so keys and secrets can reach the disk: "+remedy)
	}
	// Only the node itself can report this, because the first contact with a manager mends it.
	if unread, _ := rep.offline.Load().failures(); unread != "" && rep.node.now().state != StateUninitialized {
		notes = append(notes, "tasks have no offline limit until the node reaches a manager, because "+offlineFile+
			" cannot be read: "+agent.OneLine(unread))
	}
	if err := rep.cfg.foreignFile(); err != nil {
		notes = append(notes, agent.OneLine(err.Error()+"; "+warden.HintOf(err)))
	}
	notes = append(notes, upgradeNotes()...)
	i, m, _ := rep.node.parts()
	notes = append(notes, rep.seal.notes(i)...)
	if m == nil || !m.Ready() {
		return notes
	}
	c, hasProgram := m.Store().View().Cluster(), rep.cfg.unlocksWith() != ""
	if c.GetAutolock() {
		notes = append(notes, needrestartNotes()...)
	}
	switch warning, _ := rep.unlocker.program.get(); {
	case c.GetAutoUnlock() && !hasProgram:
		notes = append(notes, "stays locked after a restart, because its daemon runs without --unlock-program or --seal tpm")
	case rep.cfg.Seal == SealTPM && !c.GetAutolock():
		notes = append(notes, "its keys are not sealed, because a manager uses its TPM only after "+
			"`wardenctl swarm update --autolock=true --auto-unlock allow`. After that, whoever has the whole host can unlock the manager")
	case rep.cfg.unlocksWith() == withTPM && !c.GetAutoUnlock():
		notes = append(notes, "its TPM is not used until you run `wardenctl swarm update --auto-unlock allow`, "+
			"after which whoever has the whole host can unlock the manager")
	case c.GetAutolock() && !c.GetAutoUnlock() && hasProgram:
		notes = append(notes, "its unlock program is not used until you run `wardenctl swarm update --auto-unlock allow`, "+
			"after which whoever can run that program can unlock the manager")
	case warning != "":
		notes = append(notes, "its unlock program warns: "+warning)
	}
	return notes
}

var secretsSwappable = sync.OnceValue(tmpfsmount.Swappable)

// droppedProtections returns the protections that this node's tasks run without, sorted by name.
func (rep *reporter) droppedProtections() (dropped []*api.DroppedProtection) {
	if rep.cfg.isRootless() {
		return nil
	}
	reasons := protection.OfProcess.Reasons()
	if e, able := rep.cfg.Executor.(protection.Reporter); able {
		maps.Copy(reasons, e.DroppedProtections())
	}
	if s := rep.workloadAPI.Load(); s != nil {
		maps.Copy(reasons, s.DroppedProtections())
	}
	for _, fault := range sandbox.Faults() {
		name := protection.ConfinedChildren
		if sandbox.IsFailing(fault) {
			name = protection.WorkingChildren
		}
		reasons[name] = strings.TrimPrefix(reasons[name]+"; "+fault.Error(), "; ")
	}
	if _, unsaved := rep.offline.Load().failures(); unsaved != "" {
		reasons[protection.OfflineLimit] = unsaved
	}
	if secretsSwappable() {
		if can, _ := cgroups.CanSwap(os.DirFS("/")); can {
			reasons[protection.NoSwap] = "the kernel refuses the tmpfs option noswap, which needs Linux 6.4"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(reasons)) {
		dropped = append(dropped, &api.DroppedProtection{Name: name, Reason: strings.TrimSpace(agent.OneLine(reasons[name]))})
	}
	return dropped
}
