package daemon

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"warden"
	"warden/guard"
	"warden/guard/ledger"
	"warden/internal/durable"
	"warden/internal/sensitive"
	"warden/internal/textfile"
)

// Files of a guarded host. Both the pin and the zone keys are written before the node's key file.
const (
	// guardDir exists while the host is guarded. No wipe removes it.
	guardDir  = "guard"
	pinFile   = "guard/pin"
	ledgerDir = "guard/ledger"
	// joinPinsFile has the format of pinFile. It exists once a repeated join has brought a new pin.
	joinPinsFile = "guard/join-pins"
	// zoneKeyFile is in identityDir, so every wipe removes it. A sealed node has its zone keys in
	// its key file instead.
	zoneKeyFile = "identity/zone.key"
)

const pinFileMax = 1 << 20

// pins is the content of pinFile: the name of the zone, and each pin that the host was given. The
// last pin is in force.
type pins struct {
	zone string
	all  []guard.Hash
	// joined has the pins of joinPinsFile that are not in all. The chain must contain them, too.
	joined []guard.Hash
}

func (p pins) current() guard.Hash { return p.all[len(p.all)-1] }

// newest returns the pin of the last join that brought a new one, or else the pin in force.
func (p pins) newest() guard.Hash {
	if len(p.joined) > 0 {
		return p.joined[len(p.joined)-1]
	}
	return p.current()
}

// with returns p with only this pin in force.
func (p pins) with(pin guard.Hash) pins {
	others := slices.DeleteFunc(slices.Concat(p.all, p.joined), func(h guard.Hash) bool { return h == pin })
	return pins{zone: p.zone, all: append(others, pin)}
}

// readPins returns at least one pin. Errors: CodeCorrupt, CodePermissions.
func (s stateDir) readPins() (pins, error) {
	p, err := readPinFile(s.file(pinFile))
	if err != nil || !s.has(joinPinsFile) {
		return p, err
	}
	joins, err := readPinFile(s.file(joinPinsFile))
	p.joined = slices.DeleteFunc(joins.all, func(pin guard.Hash) bool { return slices.Contains(p.all, pin) })
	return p, err
}

func readPinFile(path string) (pins, error) {
	hint := "write the name of the zone and its newest pin to " + path + ", on two lines and with mode 0600"
	data, err := durable.ReadPrivate(path, pinFileMax)
	if err != nil {
		return pins{}, unusableGuard(err, hint)
	}
	damaged := unusableGuard(warden.Errorf(warden.CodeCorrupt, "reading "+path, "the file is cut short or damaged"), hint)
	words := strings.Fields(string(textfile.Decode(data)))
	if len(words) < 2 || warden.CheckName("zone", words[0]) != nil {
		return pins{}, damaged
	}
	p := pins{zone: words[0]}
	for _, word := range words[1:] {
		pin, err := guard.ParsePin(word)
		if err != nil {
			return pins{}, damaged
		}
		p.all = append(p.all, pin)
	}
	return p, nil
}

// writePins stores p. A crash between the two files is harmless: a join changes only joinPinsFile,
// and `swarm guard PIN` first copies that file's pins to pinFile, so readPins ignores them.
func (s stateDir) writePins(p pins) error {
	if err := durable.MkdirPrivate(s.file(guardDir)); err != nil {
		return err
	}
	switch err := writePinFile(s.file(pinFile), p.zone, p.all); {
	case err != nil:
		return err
	case len(p.joined) > 0:
		return writePinFile(s.file(joinPinsFile), p.zone, p.joined)
	case s.has(joinPinsFile):
		return durable.RemoveAll(s.file(joinPinsFile))
	}
	return nil
}

func writePinFile(path, zone string, all []guard.Hash) error {
	lines := []string{zone}
	for _, pin := range all {
		lines = append(lines, pin.String())
	}
	return durable.WriteFile(path, []byte(strings.Join(lines, "\n")+"\n"), 0o600)
}

func (s stateDir) writeZoneKeys(keys *guard.Keys) error {
	if err := s.noteClearKeys(keys.IDs()...); err != nil {
		return err
	}
	data := keys.Encode()
	defer clear(data)
	return writeIdentityFile(s.path, zoneKeyFile, data)
}

// openLedger opens the ledger of a guarded node whose leaf names the zone. sealed has the zone keys
// of a sealed node, and is empty otherwise. Errors: CodeCorrupt, CodePermissions.
func (s stateDir) openLedger(zone string, sealed sensitive.Bytes) (*ledger.Ledger, error) {
	p, err := s.readPins()
	if err != nil {
		return nil, err
	}
	path := s.file(zoneKeyFile)
	hint := "copy the key file of zone " + zone + " to " + path + ", with mode 0600"
	var data []byte
	readErr := sealed.Use(func(keys []byte) error { data = bytes.Clone(keys); return nil })
	if sealed.Len() == 0 {
		data, readErr = durable.ReadPrivate(path, guard.KeyFileMax)
	}
	defer clear(data)
	keys, err := guard.ParseKeys(data)
	if err := cmp.Or(readErr, warden.Wrap("reading "+path, err)); err != nil {
		return nil, unusableGuard(err, hint)
	}
	if p.zone != zone || keys.Zone() != zone {
		err := warden.Errorf(warden.CodeCorrupt, "", "the node is in zone %s, but has the pin of zone %s and the key of zone %s", zone, p.zone, keys.Zone())
		return nil, unusableGuard(err, "correct "+s.file(pinFile)+", or "+hint)
	}
	l := ledger.Open(s.file(ledgerDir), p.current(), keys)
	l.Expect(p.joined...)
	return l, nil
}

// unusableGuard returns the error for a file that a guarded host cannot do without.
func unusableGuard(err error, hint string) error {
	if warden.CodeOf(err) == warden.CodePermissions {
		return err
	}
	return warden.Hint(warden.Recode(warden.CodeCorrupt, "this host is guarded", err), hint)
}

// checkUnguarded returns CodeDenied if the host is guarded.
func (s stateDir) checkUnguarded() error {
	if !s.has(guardDir) {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this host is guarded, so it can only be a worker of its guarded zone"),
		"join with `wardenctl swarm join --guard PIN --guard-key FILE`. To give managers control of this host and its volumes, run `wardenctl swarm leave --unguard`")
}
