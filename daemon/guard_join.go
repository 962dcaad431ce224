package daemon

import (
	"context"
	"slices"

	"warden"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/guard"
	"warden/guard/ledger"
	"warden/internal/keys/tpm"
	"warden/internal/sensitive"
	"warden/internal/textfile"
	"warden/join"
)

// joinGuard holds the pin and the zone keys of one join. It is nil if the join is not guarded.
type joinGuard struct {
	pin  guard.Hash
	keys *guard.Keys
	file string // the file on this host that has the keys in clear, or ""
}

// parseJoinGuard parses the pin and the zone keys of a join. It returns nil if s is nil. Errors:
// CodeInvalid, and those of parseZoneKeys.
func (c Config) parseJoinGuard(ctx context.Context, s *api.GuardSettings) (*joinGuard, error) {
	if s == nil {
		return nil, nil
	}
	pin, err := pinOf(s.Pin)
	if err != nil {
		return nil, err
	}
	keys, err := c.parseZoneKeys(ctx, s.Keys)
	return &joinGuard{pin, keys, s.KeyFile}, err
}

// parseZoneKeys reads a zone key file, or a box of one. Errors: those of guard.ParseKeys and of the
// TPM.
func (c Config) parseZoneKeys(ctx context.Context, text []byte) (*guard.Keys, error) {
	if tpm.Find(text) == nil {
		return guard.ParseKeys(text)
	}
	opened, err := c.tpm(ctx).Unbox(text)
	if err != nil {
		return nil, warden.Wrap("opening the zone key", err)
	}
	defer clear(opened)
	return guard.ParseKeys(opened)
}

func pinOf(b []byte) (guard.Hash, error) {
	pin := guard.HashOf(b)
	if pin == (guard.Hash{}) {
		return pin, warden.Errorf(warden.CodeInvalid, "", "the pin is malformed")
	}
	return pin, nil
}

// joinGuard returns the guard with which the host joins by itself, or nil.
func (c Config) joinGuard(ctx context.Context) (*joinGuard, error) {
	if c.GuardKeyFile == "" {
		return nil, nil
	}
	text, err := textfile.Read(ctx, c.GuardKeyFile, tpm.FileMax)
	if err != nil {
		return nil, warden.Hint(err, "copy the zone's key file there; the daemon needs no restart")
	}
	defer clear(text)
	g := &joinGuard{pin: c.GuardPin}
	if tpm.Find(text) == nil {
		g.file = c.GuardKeyFile
	}
	g.keys, err = c.parseZoneKeys(ctx, text)
	return g, warden.Wrap("reading "+c.GuardKeyFile, err)
}

// checkUnguarded returns CodeDenied if the host is guarded, or is meant to become guarded.
func (h *hostGuard) checkUnguarded() error {
	if h.cfg.GuardKeyFile != "" {
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "the daemon runs with --guard, so this host can only be a worker of a guarded zone"),
			"join with `wardenctl swarm join --guard PIN --guard-key FILE`, or start the daemon without --guard")
	}
	return h.dir.checkUnguarded()
}

// checkUnguardedMember keeps a node that obeys its managers from running where an operator would
// take the node for guarded.
func (h *hostGuard) checkUnguardedMember() error {
	const why = "this node has joined its cluster without --guard, and a member cannot become guarded"
	switch {
	case h.cfg.GuardKeyFile != "":
		return warden.Hint(warden.Errorf(warden.CodeDenied, "starting with --guard", why), "start the daemon without --guard and --guard-key, "+
			"or back up the host's volumes and install the host anew")
	case h.dir.has(guardDir):
		return warden.Hint(warden.Errorf(warden.CodeForeign, "reading "+h.dir.file(guardDir), why), "delete that folder to run the node unguarded, "+
			"or back up the host's volumes and install the host anew")
	}
	return nil
}

// beginJoin refuses a join that does not fit the host's past, and puts the host's pins into the
// request. A fresh host is guarded from here on, even if the join fails.
func (h *hostGuard) beginJoin(g *joinGuard, request *join.Request) error {
	p, err := h.pinsFor(g)
	if err != nil || g == nil {
		return err
	}
	request.GuardPin, request.KeptGuardPin = p.newest(), p.current()
	if h.dir.wasMember() {
		return nil
	}
	return h.dir.writePins(p)
}

func (s stateDir) wasMember() bool { return s.has(joinedFile) || s.has(ledgerDir) }

// pinsFor returns the pins that the host has after a join with g. Errors: CodeDenied, and those of
// readPins.
func (h *hostGuard) pinsFor(g *joinGuard) (pins, error) {
	switch {
	case g == nil:
		return pins{}, h.checkUnguarded()
	case !h.dir.wasMember(): // A failed join may have left a mistyped pin or the wrong zone.
		return pins{zone: g.keys.Zone()}.with(g.pin), nil
	case !h.dir.has(guardDir):
		return pins{}, warden.Hint(warden.Errorf(warden.CodeDenied, "", "this host has been in a cluster and is not guarded, so managers may have had root here"),
			"back up the host's volumes, and install the host anew. "+
				"If you trust the host as it is, delete "+h.dir.file(joinedFile)+" and join again")
	}
	p, err := h.dir.readPins()
	if err != nil {
		return p, err
	}
	if err := p.checkKeys(g.keys); err != nil {
		return p, err
	}
	// Managers can evict a node at any time, and a script may then repeat the join with an outdated
	// pin. The host cannot tell to which chain an unknown pin belongs, so that pin replaces none.
	known := slices.Contains(p.all, g.pin) || slices.Contains(p.joined, g.pin)
	if !known && ledger.Open(h.dir.file(ledgerDir), g.pin, g.keys).Charter().Length() == 0 {
		p.joined = append(p.joined, g.pin)
	}
	return p, nil
}

// checkKeys refuses the keys of another zone.
func (p pins) checkKeys(keys *guard.Keys) error {
	if keys.Zone() == p.zone {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this host is guarded for zone %s, but the key file is for zone %s", p.zone, keys.Zone()),
		"use the key file of zone "+p.zone+", or give managers control of this host and its volumes "+
			"with `wardenctl swarm leave --unguard`")
}

// store checks the grant against g, and stores the pin and the keys. The keys of a sealed node go
// into id instead.
func (h *hostGuard) store(g *joinGuard, grant *api.JoinGrant, id *autolock.Identity) error {
	p, err := h.pinsFor(g)
	if err != nil || g == nil {
		return err
	}
	if err := checkPlace(p.zone, grant.Role.Word(), grant.Zone); err != nil {
		h.refuse(err)
		return warden.Hint(err, "use a token from `wardenctl swarm join-token --zone "+p.zone+" worker`")
	}
	if err := h.dir.writePins(p); err != nil {
		return err
	}
	if err := h.dir.noteKeyFile(g.keys, g.file); err != nil {
		return err
	}
	if id.IsSealedWorker() {
		id.ZoneKeys = sensitive.New(g.keys.Encode())
		return nil
	}
	return h.dir.writeZoneKeys(g.keys)
}

// checkPlace returns CodeDenied unless a manager offers the role of a worker in the guarded zone.
// Pure.
func checkPlace(guarded, role, zone string) error {
	switch {
	case role != ca.RoleWorker:
		return warden.Errorf(warden.CodeDenied, "", "a guarded node does not become a manager")
	case zone != guarded:
		return warden.Errorf(warden.CodeDenied, "", "a guarded node of zone %s does not move to zone %q", guarded, warden.Clip(zone))
	}
	return nil
}
