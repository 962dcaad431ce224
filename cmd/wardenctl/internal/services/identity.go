package services

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/internal/clients/specrule"
	"warden/taskspec"
)

const taskIdentityHelp = `

# Identity
With --identity, each task gets a certificate for its service's name and host name, such as shop_api and api.shop.svc.warden.internal.
Warden renews the certificate while the task runs. The task finds svid.pem, key.pem, bundle.pem, combined.pem, keystore.p12, pgjdbc.p12,
truststore.p12 and a socket of the SPIFFE Workload API in ` + warden.IdentityDir + `. The certificate also has the name of the task's slot, such as
x--2.api.shop.svc.warden.internal. The task finds that name in WARDEN_SLOT_NAME, and a health check over TLS can call it.

Many programs read these files only once. --identity-files on-change=WAY says how the program gets to load new files. "signal:HUP"
sends a signal. "command" runs --reload-cmd in the task, and is the default if the service has that flag. "restart" replaces the tasks
before their first files stop working. "self" says that the program reloads by itself.

With --audience, each task also gets a token (JWT-SVID) with which it logs in to a cloud or Vault. The token is in the file AUDIENCE.jwt
of the same folder, where _ stands for each character other than a letter, a digit, "." and "-". Warden renews the token without a
signal. --identity-files, --identity-dns and --audience imply --identity.`

// identityChange holds the flags for the identity of a service's tasks.
type identityChange struct {
	on                          bool
	files                       []string
	dnsAdd, dnsRemove           []string
	audienceAdd, audienceRemove []string
}

func (u *serviceChange) addIdentity(flags *pflag.FlagSet) {
	i := &u.identity
	off, reset := "", ""
	if !u.create {
		off, reset = "; --identity=false takes it away", "; KEY=default resets an option"
		flags.StringSliceVar(&i.dnsRemove, "identity-dns-rm", nil, "remove the DNS name `NAME` from the certificates (repeatable)")
		flags.StringArrayVar(&i.audienceRemove, "audience-rm", nil, "stop giving the tasks a token for `AUDIENCE` (repeatable)")
	}
	flags.BoolVar(&i.on, "identity", false, "give each task a certificate in "+warden.IdentityDir+off)
	flags.StringArrayVar(&i.files, "identity-files", nil,
		"`OPTIONS` for the files' owner, the key's mode and what follows a renewal: "+
			"[uid=N][,gid=N][,mode=0400][,on-change=signal:HUP|command|restart|self]; signal=HUP is short for on-change=signal:HUP"+reset)
	flags.StringSliceVar(&i.dnsAdd, u.adds("identity-dns"), nil,
		"add the DNS name `NAME` to the certificates, if the zone allows it (repeatable)")
	flags.StringArrayVar(&i.audienceAdd, u.adds("audience"), nil,
		"give each task a token for `AUDIENCE`, such as sts.amazonaws.com, if the zone allows it (repeatable)")
}

// identifies returns a flag that asks for an identity, or "".
func (u *serviceChange) identifies() string {
	if flag := u.firstGiven("identity-files", u.adds("identity-dns"), u.adds("audience")); flag != "" {
		return flag
	}
	if u.identity.on {
		return "identity"
	}
	return ""
}

// checkIdentity refuses flags that are malformed or contradict each other. Errors: CodeUsage.
func (u *serviceChange) checkIdentity() error {
	if flag := u.identifies(); flag != "" && u.given("identity") && !u.identity.on {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--identity=false contradicts --%s", flag), "leave out one of them")
	}
	if err := u.identity.setFiles(&api.TaskIdentity{}); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "parsing --identity-files", "%w", err),
			"write uid=N,gid=N,mode=0400,on-change=signal:HUP|command|restart|self, or some of them")
	}
	return nil
}

// setFiles applies --identity-files to id. A setting that the flag does not name stays.
func (i *identityChange) setFiles(id *api.TaskIdentity) error {
	seen := map[string]bool{}
	for _, options := range i.files {
		for field := range strings.SplitSeq(options, ",") {
			key, value, _ := strings.Cut(field, "=")
			key, value = strings.ToLower(strings.TrimSpace(key)), strings.TrimSpace(value)
			switch {
			case value == "":
				return fmt.Errorf("%q is not KEY=VALUE", field)
			case seen[key]:
				return fmt.Errorf("%s is given twice", key)
			}
			seen[key] = true
			if seen["signal"] && seen["on-change"] {
				return errors.New("signal and on-change are both given")
			}
			if err := setIdentityField(id, key, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func setIdentityField(id *api.TaskIdentity, key, value string) (err error) {
	reset := strings.EqualFold(value, "default")
	var file api.SecretReference // The owner and the mode are written as for a secret.
	switch {
	case key == "uid" && reset:
		id.Uid = nil
	case key == "gid" && reset:
		id.Gid = nil
	case key == "mode" && reset:
		id.Mode = 0
	case key == "signal" && (reset || strings.EqualFold(value, "none")):
		id.Signal = ""
	case key == "uid":
		err = secrets.SetField(&file, key, value)
		id.Uid = new(file.Uid)
	case key == "gid":
		err = secrets.SetField(&file, key, value)
		id.Gid = new(file.Gid)
	case key == "mode":
		err = secrets.SetField(&file, key, value)
		id.Mode = file.Mode
	case key == "signal":
		err = specrule.SetIdentityOnChange(id, "signal:"+value)
	case key == "on-change":
		err = specrule.SetIdentityOnChange(id, value)
	default:
		err = fmt.Errorf("%q is not one of uid, gid, mode, signal, on-change", key)
	}
	return err
}

// identify applies the identity's flags to t, and returns the names to remove that t lacks. Pure.
func (u *serviceChange) identify(t *api.TaskSpec) (missing []string) {
	i := &u.identity
	for _, name := range i.dnsRemove {
		if !slices.Contains(t.GetIdentity().GetDnsNames(), taskspec.DNSName(name)) {
			missing = append(missing, "DNS name "+name)
		}
	}
	for _, audience := range i.audienceRemove {
		if !slices.Contains(t.GetIdentity().GetAudiences(), audience) {
			missing = append(missing, "audience "+audience)
		}
	}
	if u.identifies() != "" {
		t.Identity = cmp.Or(t.Identity, &api.TaskIdentity{})
	} else if u.given("identity") {
		t.Identity = nil
	}
	if id := t.Identity; id != nil {
		_ = i.setFiles(id) // checked before
		id.DnsNames = taskspec.ChangeDNSNames(id.DnsNames, i.dnsRemove, i.dnsAdd)
		id.Audiences = taskspec.ChangeAudiences(id.Audiences, i.audienceRemove, i.audienceAdd)
	}
	return missing
}
