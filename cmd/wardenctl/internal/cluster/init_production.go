package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/ca/pemfile"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/production"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/keys/keyio"
	"warden/internal/shellword"
)

const productionZone = "prod"

const productionHelp = `
--production turns autolock on, creates the zone prod, hardens prod and default, and makes a backup key. It mints no token and prints
no key. The keys, the root certificate and a note on each file go into the folder --keep, on the machine that runs wardenctl. Keep
that folder off the cluster. --shares splits the unlock key and the backup key. With --availability active, the node moves to the
zone prod. If the command fails or is interrupted, repeat it: it continues with the keys in the folder.`

// productionInit is `swarm init --production`. Each key is on disk before the cluster learns its
// public half, and each step can be repeated.
type productionInit struct {
	c       *cli.Run
	request *api.InitRequest
	split   *keyio.Flags
	root    *ca.KeyFiles

	on       bool
	folder   keepFolder
	shareDir string
	// hadRootOut is true if the file of --root-out existed before this run.
	hadRootOut bool
	flags      *pflag.FlagSet
	differs    bool // the cluster of an earlier run differs from the flags
}

func (p *productionInit) addFlags(cmd *cobra.Command) {
	p.flags = cmd.Flags()
	cmd.Flags().BoolVar(&p.on, "production", false, "set up autolock, hardened zones and a backup key, and write the keys to a folder")
	cmd.Flags().StringVar((*string)(&p.folder), "keep", production.KeepFolder, "new `FOLDER` for the keys of --production")
}

// prepare checks the flags, and asks for the passphrase of a new root key.
func (p *productionInit) prepare(cmd *cobra.Command) error {
	switch {
	case cmd.Flags().Changed("autolock") && !p.request.Autolock:
		return opt.Usage(cmd, "--production needs autolock: leave out --autolock=false")
	case p.folder == "" || p.folder == "-":
		return opt.Usage(cmd, "--keep needs the name of a folder")
	}
	folder, err := filepath.Abs(string(p.folder))
	if err != nil {
		return err
	}
	p.request.Autolock, p.folder, p.shareDir = true, keepFolder(folder), p.split.DefaultDir(folder)
	own := []string{keepMark, keepIgnore, keepRoot, keepNote, keyFile(keyio.Unlock), keyFile(keyio.Backup)}
	if name := p.nameOf(p.root.RootOut); slices.Contains(own, name) {
		return opt.Usage(cmd, "--production writes its own %s: give --root-out another name, such as root-key.pem", name)
	}
	if err := p.split.Check(); err != nil {
		return err
	}
	if p.hadRootOut = p.folder.has(keepMark) && exists(p.root.RootOut); p.hadRootOut {
		return nil // An earlier run may have created the cluster with this root.
	}
	return p.root.Prepare(cmd)
}

// nameOf returns the name of a file in the folder, and the absolute path of any other file.
func (p *productionInit) nameOf(path string) string {
	absolute, _ := filepath.Abs(path)
	return strings.TrimPrefix(cmp.Or(absolute, path), string(p.folder)+string(filepath.Separator))
}

func (p *productionInit) run(ctx context.Context, d *cli.Daemon) error {
	info, err := d.Info(ctx)
	if err != nil {
		return err
	}
	isNew := info.GetState() == "uninitialized"
	if !isNew && !p.folder.has(keepMark) {
		return p.otherCluster()
	}
	unlock, err := p.folder.open(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if isNew {
		err = p.checkUnused()
	} else {
		err = p.checkOwn(ctx, d, info)
	}
	if err != nil {
		return err
	}
	if isNew {
		err = p.create(ctx, d)
	} else if !p.folder.has(keepNote) {
		p.c.Note("an earlier run has created the cluster, so its choices stay, such as the address, the pools and the root key")
	}
	// The daemon may just have completed an interrupted call.
	if cli.Code(err) == warden.CodeInitialized {
		err = p.checkOwn(ctx, d, info)
	}
	if err == nil {
		err = p.finish(ctx, d, isNew)
	}
	if err != nil {
		p.c.Note("the setup is not complete. Keep the folder %s, and repeat the command to continue", string(p.folder))
	}
	return err
}

func (p *productionInit) otherCluster() error {
	return warden.Hint(
		warden.Errorf(warden.CodeInitialized, "", "this node belongs to a cluster already, whose unlock key is not in %s", p.folder),
		"`wardenctl status --production` says what that cluster lacks. To continue an interrupted init, name its folder with --keep")
}

// checkUnused refuses files that may belong to another cluster.
func (p *productionInit) checkUnused() error {
	switch {
	case p.folder.has(keepRoot) || p.folder.has(keepNote):
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "%s has the keys of another cluster", p.folder),
			"name a new folder with --keep: a key is never overwritten")
	case p.hadRootOut:
		return warden.Hint(warden.Errorf(warden.CodeExists, "writing the root key", "%s exists already", p.root.RootOut),
			"name a new file with --root-out: a key is never overwritten")
	}
	return nil
}

// checkOwn checks that an earlier run with this folder has created the node's cluster.
func (p *productionInit) checkOwn(ctx context.Context, d *cli.Daemon, info *api.InfoReply) error {
	isLockedManager := info.GetState() == "locked" && !info.IsLockedWorker()
	if isLockedManager && p.holdsWhole(keyio.Unlock, info.GetUnlockKeyId()) {
		return warden.Hint(clusterhealth.NotServing(info), "run `"+p.wardenctl()+" swarm unlock --key-file "+
			shellword.Quote(p.folder.path(keyFile(keyio.Unlock)))+"`, and repeat this command")
	}
	cluster, err := d.Cluster(ctx)
	switch {
	case err != nil:
		return err
	case len(p.filesOf(keyio.Unlock, cluster.GetUnlockKeyId())) == 0:
		return p.otherCluster()
	case p.folder.has(keepRoot) && !holdsRoot(p.folder.path(keepRoot), cluster) && !p.folder.names(cluster.GetId()):
		return warden.Hint(warden.Errorf(warden.CodeExists, "", "another cluster has taken %s over since this init began", p.folder),
			"both clusters have the same unlock key, so run `"+p.wardenctl()+" swarm unlock-key --rotate`. "+
				"`"+p.wardenctl()+" status --production` says what this cluster lacks")
	}
	return nil
}

// holdsRoot reports whether a file has the cluster's root certificate. The file of --root-out has
// that certificate beside the key.
func holdsRoot(path string, cluster *api.Cluster) bool {
	data, _ := ui.ReadFile("", path, pemfile.BytesMax)
	defer clear(data)
	certs, _ := pemfile.Certificates(data)
	return slices.ContainsFunc(certs, func(c *x509.Certificate) bool { return bytes.Equal(c.Raw, cluster.GetRootCert()) })
}

// rootKeyFile returns the name of the file with the cluster's root key, or a placeholder. An
// earlier run may have had another --root-out, so the folder is searched too.
func (p *productionInit) rootKeyFile(cluster *api.Cluster) string {
	entries, _ := os.ReadDir(string(p.folder))
	for _, e := range entries {
		if e.Name() != keepRoot && holdsRoot(p.folder.path(e.Name()), cluster) {
			return e.Name()
		}
	}
	if p.root.RootOut != "" && holdsRoot(p.root.RootOut, cluster) {
		return p.nameOf(p.root.RootOut)
	}
	return "FILE-OF-ROOT-OUT"
}

// holdsWhole reports whether the folder has the key with this ID in one file.
func (p *productionInit) holdsWhole(kind keyio.Kind, id string) bool {
	key, err := p.folder.key(kind)
	if err != nil {
		return false
	}
	defer key.Wipe()
	if kind.Purpose == keyio.Backup.Purpose {
		to, err := key.BackupRecipient()
		return err == nil && api.BackupKeyID(to) == id
	}
	to, err := key.UnlockRecipient()
	return err == nil && to.KeyID() == id
}

// filesOf returns the names of the files that hold the keys with these IDs, or their shares.
func (p *productionInit) filesOf(kind keyio.Kind, ids ...string) (names []string) {
	for _, id := range ids {
		if p.holdsWhole(kind, id) {
			names = append(names, keyFile(kind))
		}
		for _, path := range kind.ShareFiles(p.shareDir, id) {
			names = append(names, p.nameOf(path))
		}
	}
	return names
}

// storedKey returns a key that is on disk. The whole key of an earlier run is used again. Shares
// may be encrypted, so they are made anew, under new names. The caller wipes the key.
func (p *productionInit) storedKey(kind keyio.Kind) (*keyio.NewKey, error) {
	key, err := p.split.New(kind)
	if err != nil {
		return nil, err
	}
	if key.Record != nil {
		// This prints only paths and holders.
		if err := key.Write(p.c.Stdout.W, false); err != nil {
			key.Wipe()
			return nil, err
		}
		return key, nil
	}
	defer key.Wipe()
	var line bytes.Buffer
	defer func() { clear(line.Bytes()) }()
	if err := key.Write(&line, true); err != nil {
		return nil, err
	}
	if err := p.folder.add(keyFile(kind), line.Bytes()); err != nil {
		return nil, err
	}
	return p.folder.key(kind)
}

func (p *productionInit) create(ctx context.Context, d *cli.Daemon) error {
	key, err := p.storedKey(keyio.Unlock)
	if err != nil {
		return err
	}
	defer key.Wipe()
	to, err := key.UnlockRecipient()
	if err != nil {
		return warden.Hint(warden.Wrap(p.folder.path(keyFile(keyio.Unlock)), err), "name a new folder with --keep")
	}
	p.request.UnlockRecipient, p.request.UnlockShares = to[:], key.Record
	if _, err = p.root.Init(ctx, d, p.request); api.KeyRefused(err) && key.Record != nil {
		p.c.Warn("the init was refused, so the shares of key %s open nothing: discard them", key.ID)
	}
	return err
}

// finish takes the steps that need a cluster, and prints the result. After a complete init it
// changes nothing, so that a repetition cannot undo what an admin has set since.
func (p *productionInit) finish(ctx context.Context, d *cli.Daemon, isNew bool) error {
	cluster, err := d.Cluster(ctx)
	if err != nil {
		return err
	}
	node, _, err := d.Node(ctx, "self", false)
	if err != nil {
		return err
	}
	if !isNew {
		p.compare(d, cluster, node)
	}
	if p.folder.has(keepNote) {
		if p.differs {
			p.c.Println("This cluster is set up already, but differs from what you asked for: see the warnings.")
		} else {
			p.c.Println("This cluster is set up already, and nothing was changed.")
		}
		p.printNext(d, cluster, node)
		return nil
	}
	if err := p.folder.add(keepRoot, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cluster.GetRootCert()})); err != nil {
		return err
	}
	if err := setUpZones(ctx, d, node); err != nil {
		return err
	}
	// The key comes last, because a manager with a schedule then writes its first backup.
	if len(cluster.GetBackupRecipients()) == 0 {
		if cluster, err = p.addBackupKey(ctx, d); err != nil {
			return err
		}
	}
	if err := p.folder.add(keepNote, p.note(cluster)); err != nil {
		return err
	}
	p.printResult(node)
	p.printNext(d, cluster, node)
	return nil
}

func takesTasks(n *api.Node) bool { return n.GetAvailability() != api.Availability_AVAILABILITY_DRAIN }

// setUpZones creates the zone for tasks, gives both zones the rules of --hardened, and moves the
// node if it takes tasks.
func setUpZones(ctx context.Context, d *cli.Daemon, node *api.Node) error {
	_, err := d.Control.CreateZone(ctx, &api.CreateZoneRequest{Name: productionZone})
	if err != nil && cli.Code(err) != warden.CodeExists {
		return err
	}
	for _, zone := range []string{productionZone, warden.DefaultZone} {
		if _, err = d.Control.UpdateZone(ctx, settings.Harden(zone)); err != nil {
			return err
		}
	}
	if takesTasks(node) {
		_, err = d.Control.UpdateNode(ctx, &api.UpdateNodeRequest{Reference: node.GetId(), Zone: productionZone})
	}
	return err
}

// addBackupKey gives the cluster a backup key, and returns the cluster's new record.
func (p *productionInit) addBackupKey(ctx context.Context, d *cli.Daemon) (*api.Cluster, error) {
	key, err := p.storedKey(keyio.Backup)
	if err != nil {
		return nil, err
	}
	defer key.Wipe()
	to, err := key.BackupRecipient()
	if err != nil {
		return nil, warden.Hint(warden.Wrap(p.folder.path(keyFile(keyio.Backup)), err), "the cluster does not use this file: move it away")
	}
	if _, err := d.Control.AddBackupRecipient(ctx, &api.AddBackupRecipientRequest{Key: to}); err != nil {
		return nil, err
	}
	return d.Cluster(ctx)
}
