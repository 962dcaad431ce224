package secrets

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"warden/api"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/clients/specrule"
	"warden/taskspec"
)

// SecretForm is the hint for a malformed reference to a secret.
const SecretForm = "write NAME or NAME@VERSION, or " +
	"source=NAME,target=FILE|/PATH,uid=N,gid=N,mode=0400,on-change=restart|signal:HUP|command|none,env=VARIABLE; only source is required"

// ConfigForm is the hint for a malformed reference to a config.
const ConfigForm = "write NAME or NAME@VERSION, or source=NAME,target=/PATH,uid=N,gid=N,mode=0444,on-change=restart|signal:HUP|command|none; " +
	"only source is required"

// ParseReference parses NAME or
// source=S[,target=T][,uid=N][,gid=N][,mode=OCTAL][,on-change=restart|signal:SIGNAL|command|none][,env=V];
// NAME and S may be pinned to a version, as db@3. S is a secret or a config. Its name goes into
// secret_name; the daemon resolves it and, where no target is given, uses the name.
func ParseReference(s string) (*api.SecretReference, error) {
	ref := &api.SecretReference{}
	if !strings.ContainsAny(s, "=,") {
		if s == "" {
			return nil, errors.New("the name is missing")
		}
		var err error
		ref.SecretName, ref.Version, err = opt.CutVersion(s)
		return ref, err
	}
	seen := map[string]bool{}
	for field := range strings.SplitSeq(s, ",") {
		key, value, ok := strings.Cut(field, "=")
		if !ok || value == "" {
			return nil, fmt.Errorf("%q is not KEY=VALUE", field)
		}
		if key == "src" {
			key = "source"
		}
		if seen[key] {
			return nil, fmt.Errorf("%s is given twice", key)
		}
		seen[key] = true
		if err := SetField(ref, key, value); err != nil {
			return nil, err
		}
	}
	switch {
	case ref.SecretName == "":
		return nil, errors.New("source=NAME is missing")
	case ref.Version != 0 && seen["on-change"]:
		return nil, fmt.Errorf("on-change has no meaning for %s@%d: a pinned version never changes", ref.SecretName, ref.Version)
	}
	return ref, nil
}

// Following returns the value for --secret-add that gives tasks of t the same file and variable
// as r, but follows the secret's current version. ParseReference is its inverse.
func Following(r *api.SecretReference, t *api.TaskSpec) string {
	return specrule.Following(api.Kind_KIND_SECRET, r, t)
}

// SetField sets one field of ref from a key=value pair of a reference's long form, such as
// "source=db,mode=0400".
func SetField(ref *api.SecretReference, key, value string) error {
	switch key {
	case "source":
		var err error
		ref.SecretName, ref.Version, err = opt.CutVersion(value)
		return err
	case "target":
		ref.Target = value
	case "uid", "gid":
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil || n > math.MaxInt32 {
			return fmt.Errorf("%s=%s is not a user or group number", key, value)
		}
		if key == "uid" {
			ref.Uid = uint32(n)
		} else {
			ref.Gid = uint32(n)
		}
	case "mode":
		n, err := strconv.ParseUint(value, 8, 32)
		if err != nil || n == 0 || n > 0o777 {
			return fmt.Errorf("mode=%s is not an octal file mode such as 0400", value)
		}
		ref.Mode = uint32(n)
	case "env":
		ref.Env = value
	case "on-change":
		return setOnChange(ref, value)
	default:
		return fmt.Errorf("%q is not one of source, target, uid, gid, mode, on-change, env", key)
	}
	return nil
}

// setOnChange parses restart, signal:SIGNAL, command or none.
func setOnChange(ref *api.SecretReference, value string) error {
	word, signal, named := strings.Cut(value, ":")
	switch word = strings.ToLower(strings.TrimSpace(word)); {
	case word == "restart" && !named:
		ref.OnChange = api.OnChange_ON_CHANGE_RESTART
	case word == "command" && !named:
		ref.OnChange = api.OnChange_ON_CHANGE_COMMAND
	case word == "none" && !named:
		ref.OnChange = api.OnChange_ON_CHANGE_NONE
	case word == "signal" && strings.TrimSpace(signal) != "":
		ref.OnChange, ref.Signal = api.OnChange_ON_CHANGE_SIGNAL, taskspec.SignalName(signal)
		if taskspec.SignalNumber(ref.Signal) == 0 {
			return fmt.Errorf("on-change=%s: the signal %q does not exist", value, signal)
		}
	case word == "signal":
		return fmt.Errorf("on-change=%s names no signal: write on-change=signal:HUP", value)
	default:
		return fmt.Errorf("on-change=%s is not one of restart, signal:SIGNAL, command and none", value)
	}
	return nil
}
