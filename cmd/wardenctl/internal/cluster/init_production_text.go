package cluster

import (
	"bytes"
	"fmt"
	"strings"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/keyio"
	"warden/internal/shellword"
)

// The parts of the note in the folder.
const (
	noteHead = `The keys of the Warden cluster %s

Keep these files in a password manager or a safe, and keep a second copy. Keep them off the cluster's hosts, out of git,
and apart from the backups. The cluster cannot show a key again.
`
	noteUnlock = `  Purpose: The unlock key opens a manager's disk. A manager that has restarted waits for it.
  Command: wardenctl --host ssh://MANAGER swarm unlock --key-file %s
  Loss:    A manager that restarts stays locked. While the managers run, "wardenctl swarm unlock-key --rotate" makes a new key.
           Once all are locked, only a backup brings the cluster back.
  Theft:   With a copy of a manager's disk, the thief has every secret and key that the managers store. Rotate the key.
           The old key still opens older copies of a disk.
`
	noteBackup = `  Purpose: The backup key opens the cluster's backups.
  Command: warden restore BACKUP --identity %s --root root.pem
  Loss:    No existing backup can be restored. "wardenctl backup key --rotate" makes a key for later backups.
  Theft:   With a backup, the thief has every secret and key that the managers store. Rotate the key.
           The old key still opens older backups.
`
	noteRoot = `  Purpose: The root certificate proves that a backup comes from this cluster. Save it again after a rotation of the root.
  Command: wardenctl backup verify BACKUP --identity %s --root root.pem
  Loss:    "wardenctl swarm ca" prints it again. Without the cluster, you cannot tell a forged backup from a true one.
  Theft:   The certificate is public. But whoever can replace this copy can make a forged backup pass.
`
	noteRootKey = `  Purpose: The root key signs a new issuing CA, for example after a manager's removal. Keep its passphrase elsewhere.
  Command: wardenctl swarm ca --rotate --root-in %s
  Loss:    The cluster needs a new root: "wardenctl swarm ca --rotate --root-out FILE".
  Theft:   With the passphrase, the thief can sign certificates and forge backups. Give the cluster a new root.
`
	noteShares = `
Any %d shares of a key make that key. Give each share to its holder, and keep no copy. SHARES stands for a file with enough
shares. A holder opens an encrypted share with "age -d -i PRIVATE-KEY FILE".
`
	noteTail = "\nIf a failed attempt of the init has left other keys or shares here, this cluster does not use them.\n"
)

// note returns the text that explains the files which this cluster uses.
func (p *productionInit) note(cluster *api.Cluster) []byte {
	var b bytes.Buffer
	entry := func(files []string, text string, keys []string) {
		argument := "SHARES"
		if len(keys) == 1 {
			argument = shellword.Quote(keys[0])
		}
		if len(files) > 0 {
			fmt.Fprintf(&b, "\n%s\n", strings.Join(files, "\n"))
			fmt.Fprintf(&b, text, argument)
		}
	}
	fmt.Fprintf(&b, noteHead, ui.Clean(cluster.GetId()))
	if shares := cluster.GetUnlockShares(); shares != nil {
		fmt.Fprintf(&b, noteShares, shares.GetThreshold())
	}
	unlock, backup := p.filesOf(keyio.Unlock, cluster.GetUnlockKeyId()), p.filesOf(keyio.Backup, cluster.BackupKeyIDs()...)
	entry(unlock, noteUnlock, unlock)
	entry(backup, noteBackup, backup)
	entry([]string{keepRoot}, noteRoot, backup)
	if cluster.GetRootPlace() == api.RootPlace_ROOT_PLACE_FILE {
		file := []string{p.rootKeyFile(cluster)}
		entry(file, noteRootKey, file)
	}
	b.WriteString(noteTail)
	return b.Bytes()
}

// wardenctl returns the start of a command that reaches the same daemon.
func (p *productionInit) wardenctl() string {
	if p.c.Host == "" {
		return "wardenctl"
	}
	return "wardenctl --host " + shellword.Quote(p.c.Host)
}

func (p *productionInit) printResult(node *api.Node) {
	if p.split.Given() {
		p.c.Println()
	}
	p.c.Printf("Swarm initialized: current node (%s) is now a manager.\n", ui.Clean(node.GetId()))
	p.c.Println("Autolock is on, the zones default and prod are hardened, and backups have a key.")
	if takesTasks(node) {
		p.c.Println("This manager takes the tasks of the zone prod. A task that escapes here gets every key.")
	}
}

// printNext says where the keys are, and names the next commands.
func (p *productionInit) printNext(d *cli.Daemon, cluster *api.Cluster, node *api.Node) {
	word := func(text string) string { return ui.Clean(shellword.Quote(text)) }
	folder := string(p.folder)
	p.c.Printf("\n%s explains each key. The cluster has no copy of these keys.\n", ui.Clean(p.folder.path(keepNote)))
	if !d.To.OnThisHost {
		p.c.Println("Store the folder in a password manager or a safe, and never on a host of the cluster.")
	} else {
		// The copy is named after the cluster, so that it cannot overwrite the keys of another one.
		p.c.Printf("Move the folder off this host: while the keys are here, autolock does not protect this disk.\n\n"+
			"    scp -rp %s %s   # on your own machine\n"+
			"    shred -u %s/* && rm -r %[3]s   # here, once your copy is safe\n",
			word("root@"+node.GetHostname()+":"+folder), word("warden-"+cluster.GetId()), word(folder))
	}
	joins := []string{"manager | ssh HOST warden setup manager", "--zone prod worker | ssh HOST warden setup worker"}
	if takesTasks(node) {
		joins = []string{"--zone prod manager | ssh HOST warden setup server"}
	}
	ctl := ui.Clean(p.wardenctl())
	p.c.Printf("\nAdd each further host:\n\n")
	for _, join := range joins {
		p.c.Printf("    %s swarm join-token --uses 1 %s\n", ctl, join)
	}
	p.c.Printf("\nIf you have no cluster.yml yet, save the output of `%s swarm export` under that name.\n"+
		"Add yourself to that file, as in \"operators: {NAME: {grant: [admin]}}\".\n", ctl)
	if takesTasks(node) {
		p.c.Println(`To let deployers such as CI run tasks on managers, give the zone prod "deploy-on-managers: allow".`)
	}
	p.c.Printf(`Then apply the file, get your invitation, and see what is left:

    %[1]s swarm apply cluster.yml
    %[1]s operator invite NAME
    %[1]s status --production
`, ctl)
}
