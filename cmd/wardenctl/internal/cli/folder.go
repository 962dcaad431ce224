package cli

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/guard/signer"
	"warden/remote"
)

// Signing holds the flags and the state with which one run changes guarded zones.
type Signing struct {
	Dir, KeyPath string // as the flags give them; see SignerPaths
	Propose      string
	Yes          bool

	Folder   *signer.Folder // once it has been read
	Key      *signer.Key    // once it has been read
	Deadline *pausable      // nil unless --timeout runs for a command that may ask
}

// SignFlags adds --propose and --yes to a command that calls signing.Sign.
func (c *Run) SignFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.Signing.Propose, "propose", "",
		"in a guarded zone, change nothing, and write the change to `FILE` for \"wardenctl zone sign\"")
	c.YesFlag(cmd, "in a guarded zone, sign without asking")
}

func (c *Run) YesFlag(cmd *cobra.Command, help string) {
	cmd.Flags().BoolVar(&c.Signing.Yes, "yes", false, help)
}

// SignerPaths returns the guard folder and the signing key. For each, the first of these counts:
// the flag, the variable, the context's setting.
func (c *Run) SignerPaths() (dir, key string, err error) {
	dir = cmp.Or(c.Signing.Dir, strings.TrimSpace(os.Getenv("WARDEN_GUARD_DIR")))
	key = cmp.Or(c.Signing.KeyPath, strings.TrimSpace(os.Getenv("WARDEN_SIGN_KEY")))
	if err := CheckKeyPath(key); err != nil {
		return "", "", err
	}
	chosen, err := c.ChosenContext()
	if err != nil || chosen == remote.Default {
		return dir, key, err
	}
	if c.opened == nil {
		if c.opened, err = remote.UserFolder().Open(chosen, flowControl...); err != nil {
			return "", "", err
		}
		c.unused = c.opened
	}
	stored := c.opened.Context()
	return cmp.Or(dir, stored.GuardDir), cmp.Or(key, stored.SignKey), nil
}

// CheckKeyPath refuses a private key in place of its path, because messages repeat the path. The
// second mark is "-----BEGIN" in base64.
func CheckKeyPath(path string) error {
	if strings.Contains(path, "PRIVATE KEY") || strings.HasPrefix(path, "LS0tLS1CRUdJT") {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "a private key was given in place of a path"),
			"write the key to a file, and give the path of that file")
	}
	return nil
}

// Guarded returns the folder that says which zones are guarded, or nil if none is configured. A
// folder that is missing, empty or damaged is an error.
func (c *Run) Guarded() (*signer.Folder, error) {
	if c.Signing.Folder != nil {
		return c.Signing.Folder, nil
	}
	dir, _, err := c.SignerPaths()
	if err != nil || dir == "" {
		return nil, err
	}
	c.Signing.Folder, err = signer.Open(dir)
	return c.Signing.Folder, err
}

// GuardDir is for the commands that cannot work without a folder. The folder need not exist.
func (c *Run) GuardDir() (string, error) {
	dir, _, err := c.SignerPaths()
	if err == nil && dir == "" {
		err = warden.Hint(warden.Errorf(warden.CodeUsage, "",
			"this command needs the folder in which signers keep the charters of guarded zones"),
			"add --guard-dir FOLDER, set WARDEN_GUARD_DIR, or store the folder with `wardenctl context update`")
	}
	return dir, err
}

// CharterOf returns a zone that must be in the folder.
func (c *Run) CharterOf(name string) (*signer.Zone, error) {
	dir, err := c.GuardDir()
	if err != nil {
		return nil, err
	}
	folder, err := c.Guarded()
	if err == nil && folder.Zone(name) == nil {
		err = warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the guard folder %s has no charter of zone %q", dir, warden.Clip(name)),
			"update the folder from version control, or run `wardenctl zone pull ZONE --pin PIN`; `wardenctl zone guard` makes a new guarded zone")
	}
	return folder.Zone(name), err
}

// CompareGuarded warns of the zones that only the folder knows as guarded.
func (c *Run) CompareGuarded(zones []*api.Zone) {
	folder, err := c.Guarded()
	if err != nil {
		c.Warn("%v", err)
	}
	for _, z := range zones {
		if z.GetGuard() == nil && folder.Zone(z.GetName()) != nil {
			c.Warn("the guard folder has a charter of zone %s, but the managers say that the zone is not guarded", z.GetName())
		}
	}
}

// CharterNames completes the names of the folder's zones.
func (c *Run) CharterNames(_ *cobra.Command, given []string, begun string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	folder, _ := c.Guarded()
	for _, z := range folder.Zones() {
		names = append(names, z.Name())
	}
	return slices.DeleteFunc(names, func(name string) bool { return len(given) > 0 || !strings.HasPrefix(name, begun) }), opt.NoFiles
}
