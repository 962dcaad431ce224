package services

import (
	"encoding/csv"
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/lazy"
	"warden/internal/typed"
	"warden/taskspec"
)

// mountHelp says what --mount understands.
const mountHelp = `

# Storage
--mount has the keys of Docker:
  type=volume|bind|tmpfs       a folder that the node keeps for tasks (default), a file or folder of
                               the node itself, or memory
  source=NAME|/PATH            the volume, which is made when it is missing (without a name, it ends
                               with the task), or the path on the node
  target=/PATH                 where the task has it
  readonly                     the task cannot write there, nor to what is mounted below
  volume-nocopy                a new volume stays empty, and does not get what the image has at the
                               target
  volume-subpath=FOLDER        mount this folder of the volume, which has to exist
  volume-label=KEY=VALUE       label of a volume that is made (repeatable)
  volume-opt=KEY=VALUE         makes the volume a network share: type=nfs|nfs4|cifs, device=SERVER:/PATH
                               or //SERVER/SHARE, o=OPTIONS, and password_secret=TARGET of a --secret.
                               Put a field with commas in double quotes: '"volume-opt=o=soft,vers=4"'
  bind-propagation=MODE        rprivate (default) or private: what the node mounts later does not
                               appear in the task. rslave or slave: it appears, if the zone allows that
  bind-recursive=MODE          what is mounted below the source: enabled (default), disabled, or
                               with readonly: writable, readonly
  tmpfs-size=BYTES             such as 64m; it counts towards the task's memory
  tmpfs-mode=MODE              octal (default 1777)
  tmpfs-uid=N, tmpfs-gid=N     the owner of the tmpfs
An operator must allow bind mounts, and the servers of shares:
	wardenctl zone update --bind-mount-add /PATH ZONE
	wardenctl zone update --share-server-add SERVER ZONE

A service that writes to a mount should say how many tasks may do so. With --exclusive, at most one task writes to each volume,
share and bind mount. Further replicas wait. On a share or a bind mount, so does the replacement of a task whose node is cut off,
until an admin runs "node confirm-off" or the --exclusive-lease has ended. With --shared-writes, the tasks write together on
purpose. With neither flag, commands and "status" name the folder that can get two writers.`

// inlinePassword matches a password that is not empty. In a password, two commas stand for one.
var inlinePassword = lazy.Regexp(`(?is)volume-opt.*[=,"\s]pass(word2?)?=([^,"]|,,|"[^,])`)

// mountKeys maps the aliases of keys to their canonical names.
var mountKeys = map[string]string{"src": "source", "dst": "target", "destination": "target", "ro": "readonly"}

// parseMount parses a mount as `docker service create` does: one CSV line of KEY=VALUE fields. As
// in Docker, a source that is "." or starts with "./" is relative to the current directory.
func parseMount(text string) (*api.Mount, error) {
	// This check comes first, because the flag parser prints the whole value with any other error.
	if inlinePassword().MatchString(text) {
		return nil, opt.Refuse("mount", "the options have a password, which everyone who sees the service could read",
			"give the service the password with --secret NAME, and write volume-opt="+taskspec.SecretOption+"=NAME")
	}
	if strings.ContainsAny(text, "\r\n") {
		return nil, fmt.Errorf("%q has a line break", warden.Clip(text))
	}
	reader := csv.NewReader(strings.NewReader(text))
	reader.LazyQuotes = taskspec.HasPlaceholder(text) // for {{index .Service.Labels "KEY"}}
	fields, err := reader.Read()
	if err != nil {
		return nil, fmt.Errorf("%q is not a list of KEY=VALUE", warden.Clip(text))
	}
	m := &api.Mount{Type: api.MountType_MOUNT_TYPE_VOLUME}
	given := map[string]bool{}
	for _, field := range fields {
		key, value, hasValue := strings.Cut(field, "=")
		key = strings.ToLower(strings.TrimSpace(key))
		if other := mountKeys[key]; other != "" {
			key = other
		}
		if given[key] && key != "volume-label" && key != "volume-opt" {
			return nil, fmt.Errorf("%s is given twice", warden.Clip(key))
		}
		given[key] = true
		if !hasValue && slices.Contains([]string{"readonly", "volume-nocopy", "bind-nonrecursive"}, key) {
			value, hasValue = "true", true
		}
		if !hasValue {
			return nil, fmt.Errorf("%q is not KEY=VALUE", warden.Clip(field))
		}
		if err := setMountField(m, key, value); err != nil {
			return nil, fmt.Errorf("%s: %w", warden.Clip(key), err)
		}
	}
	if m.Target == "" {
		return nil, errors.New("target=/PATH is missing")
	}
	// In a key with a hyphen, such as tmpfs-size, the first word is a type of mount.
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if kind, _, ok := strings.Cut(key, "-"); ok && kind != m.Type.Word() {
			return nil, fmt.Errorf("%s is not for type=%s", key, m.Type.Word())
		}
	}
	if m.Type == api.MountType_MOUNT_TYPE_BIND {
		if m.Source == "" {
			return nil, errors.New("source=/PATH is missing: it is what to mount of the node")
		}
		m.Source = path.Clean(m.Source)
	}
	m.Target = path.Clean(m.Target)
	return m, nil
}

func setMountField(m *api.Mount, key, value string) (err error) {
	switch key {
	case "type":
		return setMountType(m, strings.ToLower(value))
	case "source":
		if m.Source = value; value == "." || strings.HasPrefix(value, "./") {
			if m.Source, err = filepath.Abs(value); err == nil && !path.IsAbs(m.Source) {
				err = errors.New("a directory of Windows is not a path on a node; give the path on the node, such as /srv/data")
			}
		}
	case "target":
		m.Target = value
	case "readonly":
		m.ReadOnly, err = typed.Bool(value)
	case "consistency":
		if !slices.Contains([]string{"default", "consistent", "cached", "delegated"}, strings.ToLower(value)) {
			err = errors.New("want consistent, cached or delegated, which are the same on Linux")
		}
	case "bind-propagation":
		m.Propagation = strings.ToLower(value)
	case "bind-nonrecursive":
		m.NonRecursive, err = typed.Bool(value)
	case "bind-recursive":
		return setRecursive(m, strings.ToLower(value))
	case "volume-nocopy":
		m.NoCopy, err = typed.Bool(value)
	case "volume-subpath":
		m.Subpath = value
	case "volume-label":
		name, value, _ := strings.Cut(value, "=")
		if m.Labels == nil {
			m.Labels = map[string]string{}
		}
		m.Labels[name] = value
	case "volume-driver":
		if value != "local" && value != "" {
			err = fmt.Errorf("there is no driver %q: volumes have the driver local, which also mounts NFS and CIFS", warden.Clip(value))
		}
	case "volume-opt":
		name, value, _ := strings.Cut(value, "=")
		if _, twice := m.DriverOptions[name]; twice {
			return fmt.Errorf("%s is given twice", warden.Clip(name))
		}
		if m.DriverOptions == nil {
			m.DriverOptions = map[string]string{}
		}
		m.DriverOptions[name] = value
	case "tmpfs-size":
		m.TmpfsSizeBytes, err = opt.ParseSize(value)
	case "tmpfs-mode":
		mode, badMode := strconv.ParseUint(value, 8, 12)
		if m.TmpfsMode = uint32(mode); badMode != nil {
			err = errors.New("want an octal mode such as 1777")
		}
	case "tmpfs-uid", "tmpfs-gid":
		id, badID := strconv.ParseUint(value, 10, 32)
		if badID != nil {
			return errors.New("want a number")
		}
		if key == "tmpfs-uid" {
			m.TmpfsUid = uint32(id)
		} else {
			m.TmpfsGid = uint32(id)
		}
	default:
		err = errors.New("there is no such key")
	}
	return err
}

func setMountType(m *api.Mount, word string) error {
	for _, t := range []api.MountType{api.MountType_MOUNT_TYPE_VOLUME, api.MountType_MOUNT_TYPE_BIND, api.MountType_MOUNT_TYPE_TMPFS} {
		if t.Word() == word {
			m.Type = t
			return nil
		}
	}
	return fmt.Errorf("%q is not volume, bind or tmpfs", warden.Clip(word))
}

// setRecursive parses Docker's values for bind-recursive. "enabled" and "readonly" mean the same
// here, because a task does not start unless its read-only mounts are recursively read-only.
func setRecursive(m *api.Mount, word string) error {
	switch word {
	case "enabled", "readonly":
	case "disabled":
		m.NonRecursive = true
	case "writable":
		m.WritableBelow = true
	default:
		return errors.New("want enabled, disabled, writable or readonly")
	}
	return nil
}

// mountChange holds the flags that change a task's mounts.
type mountChange struct {
	add    []*api.Mount
	remove []string // targets
}

// take parses a flag's value and adds the mount.
func (c *mountChange) take(text string) error {
	m, err := parseMount(text)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(c.add, at(m.Target)) {
		return fmt.Errorf("two mounts have the target %s", warden.Clip(m.Target))
	}
	c.add = append(c.add, m)
	return nil
}

func at(target string) func(*api.Mount) bool {
	return func(m *api.Mount) bool { return m.GetTarget() == target }
}

// change applies the flags to t, and returns the mounts to remove that it did not find. A new mount
// replaces any mount with the same target.
func (c *mountChange) change(t *api.TaskSpec) (missing []string) {
	for _, target := range c.remove {
		target = path.Clean(target)
		missing = append(missing, drop(&t.Mounts, at(target), "mount at "+target)...)
	}
	for _, m := range c.add {
		put(&t.Mounts, at(m.Target), m)
	}
	return missing
}
