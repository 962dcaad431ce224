package daemon

import (
	"path/filepath"

	"warden"
	"warden/autolock"
	"warden/internal/durable"
	"warden/manager"
)

// markNewManager notes that the node is about to become a manager and has no log yet. Call it
// before writing the key file that makes the node a manager.
func markNewManager(dir string) error {
	if err := durable.MkdirPrivate(filepath.Join(dir, identityDir)); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, newManagerFile), nil, 0o600)
}

// unmarkNewManager deletes newManagerFile once the manager that uses the sealer s has a log. The
// file stays if the node was demoted meanwhile, because a later promotion may have written it
// again.
func (i *identity) unmarkNewManager(s *autolock.Sealer) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.sealer != s {
		return nil
	}
	return durable.RemoveAll(filepath.Join(i.dir, newManagerFile))
}

// openManager starts the manager on its replicated state. Only a new manager may lack that state.
func (d *Daemon) openManager(i *identity) (*manager.Manager, error) {
	if err := d.dir.checkLog(); err != nil {
		return nil, err
	}
	for _, address := range d.managerAddresses() {
		d.takeFromTasks(address)
	}
	start := func() (*manager.Manager, error) {
		if err := durable.MkdirPrivate(d.dir.file(raftDir)); err != nil {
			return nil, err
		}
		return manager.Start(d.managerConfig(i))
	}
	isNew := d.dir.has(newManagerFile)
	m, err := start()
	if isNew && warden.CodeOf(err) == warden.CodeCorrupt {
		// The node was demoted and promoted again, and crashed before it had removed its earlier
		// state. The key of that state is gone.
		if err := d.dir.removeState(); err != nil {
			return nil, err
		}
		m, err = start()
	}
	return m, d.dir.advise(err)
}
