package settings

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/identity"
	"warden/internal/state/quota"
	"warden/internal/typed"
	"warden/taskspec"
)

// Cluster has the settings of an api.Cluster.
var Cluster = Table{
	{Key: "cert-expiry", field: "leaf_ttl_ns", value: duration, usual: fixed(formatDuration(warden.LeafTTLDefault)), widens: longer,
		help: "lifetime of node certificates, such as 12h or 90d"},
	{Key: "audit-retention", field: "audit_retention_ns", value: duration, usual: fixed(formatDuration(api.AuditRetentionDefault)),
		widens: shorter,
		help: "how long the audit log keeps a record, such as 90d (a new cluster has 400d); " +
			"a shorter time removes older records within minutes, so export them first"},
	{Key: "auto-unlock", field: "auto_unlock", value: allowed, widens: becomes("allow"),
		help: "whether managers may unlock themselves with --seal tpm or their --unlock-program (a new cluster forbids it)"},
	{Key: "unlock-shares", field: "shares_required", value: oneOf("required|optional", true, false), widens: becomes("optional"),
		help: "whether the unlock key must be split into shares (optional in a new cluster)"},
	{Key: "identity-ttl", field: "identity_ttl_ns", value: duration, usual: fixed(formatDuration(warden.IdentityTTL)), widens: longer,
		help: "lifetime of the tasks' SVIDs, such as 7d (a new cluster has 72h)"},
	{Key: "identity-issuer", field: "identity_issuer", value: trimmed("url"), widens: always,
		usual: of(func(c *api.Cluster) string {
			return identity.Issuer(&api.Cluster{TrustDomain: identity.TrustDomain(c)})
		}),
		help: "the issuer of the tasks' tokens, such as https://id.example.org"},
	{Key: "default-quota", Shape: Map, field: "default_quotas", value: defaultQuotas, widens: raisesQuota,
		help: "limit what each zone can use"},
	{Key: "dispatcher-heartbeat", field: "heartbeat_ns", value: duration, usual: fixed(formatDuration(warden.HeartbeatPeriod)),
		help: "period of the heartbeat; a node is down after four periods (a new cluster has 3s)"},
	{Key: "placement-strategy", field: "placement_strategy", value: strategy, usual: fixed("spread"),
		help: "which of the nodes that fit gets a task"},
	// Every node then listens on other ports, which its firewall may not expect.
	{Key: "data-path-port", field: "data_path_port", value: valueOf("port", ParseDataPathPort, formatCount), widens: always,
		usual: fixed(formatCount(warden.TunnelPort)),
		help:  "UDP `PORT` for the traffic between nodes, which use the next port, too; open both in all firewalls first"},

	{Key: "autolock", Compared: true, field: "autolock", value: valueOf("bool", typed.Bool, strconv.FormatBool), widens: becomes("false"),
		help: "lock each manager after a restart until it gets the unlock key"},
	{Key: "backup-recipient", Shape: List, Compared: true, field: "backup_recipients", widens: adds,
		value: valueOf("", parseRecipientID, (*api.BackupRecipient).GetId)},
	{Key: "default-addr-pool", Shape: List, Compared: true, field: "address_pools", value: spelled("", parsePool).splitBy(commas)},
	{Key: "default-addr-pool-mask-length", Compared: true, field: "address_mask_length",
		value: valueOf("", typed.Count[uint32], formatCount),
		usual: fixed("26")},
	{Key: "trust-domain", Compared: true, field: "trust_domain", value: trimmed("string"), widens: always,
		usual: of(func(c *api.Cluster) string { return identity.TrustDomain(&api.Cluster{Id: c.GetId()}) }),
		help: "`DOMAIN` of the tasks' SPIFFE IDs, such as prod.example.org; " +
			"set it before the first service gets an identity"},
	// See [CompanySettings] for these two fields.
	{Key: "company-dns", Shape: List, Compared: true, field: "company_ca.request.limits.domains", widens: adds,
		value: spelled("", parseCompanyDomain).splitBy(commas)},
	{Key: "company-client-auth", Compared: true, field: "company_ca.request.limits.client_auth", widens: becomes("true"),
		value: valueOf("", typed.Bool, strconv.FormatBool)},
}

var strategy = oneOf("spread|binpack|random", api.PlacementStrategy_PLACEMENT_STRATEGY_SPREAD.Number(),
	api.PlacementStrategy_PLACEMENT_STRATEGY_BINPACK.Number(), api.PlacementStrategy_PLACEMENT_STRATEGY_RANDOM.Number())

// NewCluster returns a record in which every setting has the default of a new cluster.
func NewCluster() *api.Cluster { return &api.Cluster{DefaultQuotas: quota.Defaults()} }

// CompanySettings returns the company CA as the table reads it: as the request for its newest CA.
// The serial is no setting, because a job may renew the CA every week. A request that still waits
// is none either. The result is nil if no CA is installed.
func CompanySettings(company *api.CompanyCA) *api.CompanyCA {
	if newest := company.Newest(); newest != nil {
		return &api.CompanyCA{Request: &api.CompanyRequest{Limits: newest.Requested}}
	}
	return nil
}

// ClusterUpdate returns the request that makes changes from [DiffCluster], apart from those that
// are only compared. The record has the settings after the changes.
func ClusterUpdate(is *api.Cluster, changes []Change) *api.UpdateClusterRequest {
	request := &api.UpdateClusterRequest{}
	for _, c := range changes {
		if c.Compared {
			continue
		}
		switch m, f := find(request, c.field, true); {
		case c.Shape == Map:
			request.DefaultQuotas = &api.QuotaChange{Set: map[string]int64{}}
			for _, entry := range c.Added {
				name, _, _ := strings.Cut(entry, "=")
				request.DefaultQuotas.Set[name] = limitOf(is, nil, name)
			}
		case f.HasPresence():
			source, field := find(is, c.field, false)
			m.Set(f, source.Get(field))
		default: // Zero would keep the present value, so the request spells a default out.
			parsed, _ := c.value.parse(c.Added[0])
			m.Set(f, parsed)
		}
	}
	return request
}

func checkCluster(c *api.Cluster) error {
	err := cmp.Or(checkLifetime(c.LeafTtlNs, warden.LeafTTLMin, warden.LeafTTLMax),
		checkLifetime(c.IdentityTtlNs, warden.IdentityTTLMin, warden.IdentityTTLMax),
		api.CheckAuditRetention(cmp.Or(time.Duration(c.AuditRetentionNs), api.AuditRetentionDefault)),
		api.CheckHeartbeat(c.HeartbeatNs), api.DataPathOf(c.DataPathPort).Check())
	if c.TrustDomain != "" {
		err = cmp.Or(err, identity.CheckTrustDomain(c, c.TrustDomain))
	}
	if c.IdentityIssuer != "" {
		err = cmp.Or(err, identity.CheckIssuer(c.IdentityIssuer))
	}
	return err
}

func checkLifetime(ns int64, least, most time.Duration) error {
	if d := time.Duration(ns); d != 0 && (d < least || d > most) {
		return invalid("want a lifetime from %s to %s", formatDuration(least), formatDuration(most))
	}
	return nil
}

func formatCount(n uint32) string { return fmt.Sprint(n) }

// ParseDataPathPort parses a port, and returns the default port for 0.
func ParseDataPathPort(text string) (uint32, error) {
	port, err := typed.Count[uint16](text)
	if err != nil {
		return 0, errors.New("write a port number, such as 51830")
	}
	return api.DataPathOf(uint32(port)).Ports()[0], nil
}

func parsePool(text string) (string, error) {
	pool, err := netip.ParsePrefix(strings.TrimSpace(text))
	if err != nil {
		return "", errors.New("want a prefix, such as 10.192.0.0/12")
	}
	return pool.String(), nil
}

func parseCompanyDomain(text string) (string, error) {
	domain := taskspec.DNSName(strings.TrimSpace(text))
	if taskspec.CheckIdentityDNS(domain) != nil {
		return "", errors.New("want a domain such as shop.example.org, which covers all names below it too")
	}
	return domain, nil
}

// parseRecipientID does not quote the text, which may be a private key.
func parseRecipientID(text string) (*api.BackupRecipient, error) {
	if _, err := hex.DecodeString(lower(text)); err != nil {
		return nil, warden.Hint(invalid("want the ID of a recipient, and not its key"), "`wardenctl backup recipient ls` shows the IDs")
	}
	return &api.BackupRecipient{Id: lower(text)}, nil
}
