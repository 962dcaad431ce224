package main

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/guard/signer"
	"warden/remote"
)

// signing holds the flags and the state with which one run changes guarded zones.
type signing struct {
	dir, keyPath string // as the flags give them; see signerPaths
	propose      string
	yes          bool

	folder   *signer.Folder // once it has been read
	key      *signer.Key    // once it has been read
	deadline *pausable      // nil unless --timeout runs for a command that may ask
}

func (s *signing) addFlags(root *cobra.Command) {
	root.PersistentFlags().StringVar(&s.dir, "guard-dir", "", "`FOLDER` with the charters of guarded zones (default WARDEN_GUARD_DIR or the context's setting)")
	root.PersistentFlags().StringVar(&s.keyPath, "sign-key", "", "`FILE` with the SSH key that signs for guarded zones (default WARDEN_SIGN_KEY, the context's setting, or ssh-agent)")
}

// signFlags adds the flags of a command that calls sign.
func (c *cli) signFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.signing.propose, "propose", "", "in a guarded zone, change nothing, and write the change to `FILE` for \"wardenctl zone sign\"")
	c.yesFlag(cmd, "in a guarded zone, sign without asking")
}

func (c *cli) yesFlag(cmd *cobra.Command, help string) {
	cmd.Flags().BoolVar(&c.signing.yes, "yes", false, help)
}

// signerPaths returns the guard folder and the signing key. For each, the first of these counts:
// the flag, the variable, the context's setting.
func (c *cli) signerPaths() (dir, key string, err error) {
	dir = cmp.Or(c.signing.dir, strings.TrimSpace(os.Getenv("WARDEN_GUARD_DIR")))
	key = cmp.Or(c.signing.keyPath, strings.TrimSpace(os.Getenv("WARDEN_SIGN_KEY")))
	if err := checkKeyPath(key); err != nil {
		return "", "", err
	}
	chosen, err := c.chosenContext()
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

// checkKeyPath refuses a private key in place of its path, because messages repeat the path. The
// second mark is "-----BEGIN" in base64.
func checkKeyPath(path string) error {
	if strings.Contains(path, "PRIVATE KEY") || strings.HasPrefix(path, "LS0tLS1CRUdJT") {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "a private key was given in place of a path"), "write the key to a file, and give the path of that file")
	}
	return nil
}

// guarded returns the folder that says which zones are guarded, or nil if none is configured. A
// folder that is missing, empty or damaged is an error.
func (c *cli) guarded() (*signer.Folder, error) {
	if c.signing.folder != nil {
		return c.signing.folder, nil
	}
	dir, _, err := c.signerPaths()
	if err != nil || dir == "" {
		return nil, err
	}
	c.signing.folder, err = signer.Open(dir)
	return c.signing.folder, err
}

// guardDir is for the commands that cannot work without a folder. The folder need not exist.
func (c *cli) guardDir() (string, error) {
	dir, _, err := c.signerPaths()
	if err == nil && dir == "" {
		err = warden.Hint(warden.Errorf(warden.CodeUsage, "", "this command needs the folder in which signers keep the charters of guarded zones"),
			"add --guard-dir FOLDER, set WARDEN_GUARD_DIR, or store the folder with `wardenctl context update`")
	}
	return dir, err
}

// charterOf returns a zone that must be in the folder.
func (c *cli) charterOf(name string) (*signer.Zone, error) {
	dir, err := c.guardDir()
	if err != nil {
		return nil, err
	}
	folder, err := c.guarded()
	if err == nil && folder.Zone(name) == nil {
		err = warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the guard folder %s has no charter of zone %q", dir, warden.Clip(name)),
			"update the folder from version control, or run `wardenctl zone pull ZONE --pin PIN`; `wardenctl zone guard` makes a new guarded zone")
	}
	return folder.Zone(name), err
}

// compareGuarded warns of the zones that only the folder knows as guarded.
func (c *cli) compareGuarded(zones []*api.Zone) {
	folder, err := c.guarded()
	if err != nil {
		c.warn("%v", err)
	}
	for _, z := range zones {
		if z.GetGuard() == nil && folder.Zone(z.GetName()) != nil {
			c.warn("the guard folder has a charter of zone %s, but the managers say that the zone is not guarded", z.GetName())
		}
	}
}

// charterNames completes the names of the folder's zones.
func (c *cli) charterNames(_ *cobra.Command, given []string, begun string) (names []cobra.Completion, _ cobra.ShellCompDirective) {
	folder, _ := c.guarded()
	for _, z := range folder.Zones() {
		names = append(names, z.Name())
	}
	return slices.DeleteFunc(names, func(name string) bool { return len(given) > 0 || !strings.HasPrefix(name, begun) }), noFiles
}
