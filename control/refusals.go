package control

import (
	"cmp"
	"errors"
	"path"
	"regexp"
	"slices"

	"warden"
	"warden/api"
	"warden/store"
)

// attempted says how the audit log names a refused call: by the action that its success would have,
// and by the kind of object that its request names.
type attempted struct {
	action string
	kind   api.Kind
}

// attempts has a row for each method of the API.
var attempts = map[string]attempted{
	"List":               {action: "list"},
	"Browse":             {action: "list"},
	"Status":             {action: "read status"},
	"Events":             {action: "watch events"},
	"Logs":               {"read logs", api.Kind_KIND_SERVICE},
	"Exec":               {"exec", api.Kind_KIND_TASK},
	"Attach":             {"attach", api.Kind_KIND_TASK},
	"SignalTask":         {"signal task", api.Kind_KIND_TASK},
	"RemoveTask":         {"remove task", api.Kind_KIND_TASK},
	"RevocationList":     {action: "read revocation list"},
	"ExplainPlacement":   {"explain placement", api.Kind_KIND_SERVICE},
	"CheckPlan":          {action: "check plan"},
	"DiagnoseNetwork":    {action: "diagnose network"},
	"ResolveImage":       {action: "resolve image"},
	"Images":             {"manage images", api.Kind_KIND_NODE},
	"CreateService":      {"create service", api.Kind_KIND_SERVICE},
	"UpdateService":      {"update service", api.Kind_KIND_SERVICE},
	"ScaleService":       {"scale service", api.Kind_KIND_SERVICE},
	"RemoveService":      {"remove service", api.Kind_KIND_SERVICE},
	"RollBackService":    {"roll back service", api.Kind_KIND_SERVICE},
	"RebalanceService":   {"rebalance service", api.Kind_KIND_SERVICE},
	"CreateSecret":       {"create secret", api.Kind_KIND_SECRET},
	"RotateSecret":       {"rotate secret", api.Kind_KIND_SECRET},
	"UpdateSecret":       {"update secret", api.Kind_KIND_SECRET},
	"UpdateConfig":       {"update config", api.Kind_KIND_CONFIG},
	"RemoveSecret":       {"remove secret", api.Kind_KIND_SECRET},
	"LogIn":              {"store registry login", api.Kind_KIND_SECRET},
	"CreateConfig":       {"create config", api.Kind_KIND_CONFIG},
	"RotateConfig":       {"rotate config", api.Kind_KIND_CONFIG},
	"RemoveConfig":       {"remove config", api.Kind_KIND_CONFIG},
	"CreateNetwork":      {"create network", api.Kind_KIND_NETWORK},
	"RemoveNetwork":      {"remove network", api.Kind_KIND_NETWORK},
	"CreateVolume":       {"create volume", api.Kind_KIND_VOLUME},
	"AcceptEmptyVolumes": {"accept empty volumes", api.Kind_KIND_SERVICE},
	"RemoveVolume":       {"remove volume", api.Kind_KIND_VOLUME},
	"CreateToken":        {"create token", api.Kind_KIND_TOKEN},
	"RevokeToken":        {"revoke token", api.Kind_KIND_TOKEN},
	"Resume":             {action: "resume cluster"},
	"ApproveKey":         {"approve node", api.Kind_KIND_NODE},
	"UpdateNode":         {"update node", api.Kind_KIND_NODE},
	"ApproveNode":        {"approve node", api.Kind_KIND_NODE},
	"RemoveNode":         {"remove node", api.Kind_KIND_NODE},
	"PushCharter":        {action: "push charter"},
	"ReadCharter":        {action: "read charter"},
	"VerifyZone":         {action: "verify zone"},
	"CreateZone":         {"create zone", api.Kind_KIND_ZONE},
	"UpdateZone":         {"update zone", api.Kind_KIND_ZONE},
	"RemoveZone":         {"remove zone", api.Kind_KIND_ZONE},
	"UpdateCluster":      {action: "update cluster"},
	"RotateUnlockKey":    {action: "rotate unlock key"},
	"RotateDEK":          {action: "rotate DEKs"},
	"RequestIssuing":     {action: "request issuing CA"},
	"RotateCA":           {action: "rotate CA"},
	"RotateIssuing":      {action: "rotate issuing CA"},
	"RotateTunnelKeys":   {action: "rotate tunnel keys"},
	"ResetTime":          {action: "reset time"},
	"InviteOperator":     {"invite operator", api.Kind_KIND_OPERATOR},
	"CreateOperator":     {"create operator", api.Kind_KIND_OPERATOR},
	"ExportKey":          {action: "export key"},
	"UpdateOperator":     {"update operator", api.Kind_KIND_OPERATOR},
	"RemoveOperator":     {"remove operator", api.Kind_KIND_OPERATOR},
	"WhoAmI":             {action: "show caller"},
	"RenewKey":           {action: "renew key"},
	"SearchAudit":        {action: "read audit log"},
	"ExportAudit":        {action: "export audit log"},
	"CheckAudit":         {action: "verify audit log"},

	"CreateBackup":          {action: "create backup"},
	"AddBackupRecipient":    {action: "add backup recipient"},
	"RemoveBackupRecipient": {action: "remove backup recipient"},

	"IdentityStatus": {action: "read identity status"},
	"RotateIdentity": {action: "rotate workload CA"},
	"IssueIdentity":  {action: "issue identity"},
}

// recordDenial queues a note for the audit log if err is a denial or hides an object, and returns
// err. Only the manager that made the decision sees a denial, because forwarding keeps only an
// error's code and texts. The apply records its own refusals. Each refusal therefore gets one
// record.
func (s *call) recordDenial(method string, req any, err error) error {
	if err == nil {
		return nil
	}
	a := attempts[path.Base(method)]
	if _, ok := errors.AsType[denial](err); !ok {
		if warden.CodeOf(err) == warden.CodeNotFound && s.limited() && a.kind != api.Kind_KIND_UNSPECIFIED {
			if objects := s.hiddenNamed(a.kind, req); len(objects) > 0 {
				s.refused(a.action, err, objects...)
			}
		}
		return err
	}
	if r, ok := req.(*api.ListRequest); ok && r.Kind == api.Kind_KIND_CONFIG_VERSION {
		a = attempted{"read config", api.Kind_KIND_CONFIG}
	}
	// A request for several objects is recorded with the first one.
	if r, ok := req.(interface{ GetReferences() []string }); ok && len(r.GetReferences()) > 0 {
		req = &api.ReferenceRequest{Reference: r.GetReferences()[0]}
	}
	var objects []*api.AuditObject
	if a.kind != api.Kind_KIND_UNSPECIFIED {
		objects = append(objects, s.named(a.kind, req))
	}
	s.refused(cmp.Or(a.action, "call"), err, objects...)
	return err
}

// hiddenNamed describes the objects that the request names and that the caller may not view.
func (s *call) hiddenNamed(kind api.Kind, req any) (objects []*api.AuditObject) {
	var references []string
	switch r := req.(type) {
	case interface{ GetReference() string }:
		references = []string{r.GetReference()}
	case interface{ GetReferences() []string }:
		references = r.GetReferences()
	}
	v := s.view()
	whole := v.Whole()
	for _, reference := range references[:min(len(references), noteObjectsMax)] {
		if id, err := whole.Resolve(kind, reference); err == nil && v.Object(kind, id) == nil {
			objects = append(objects, describeStored(whole.Object(kind, id), &api.AuditObject{Kind: kind, Name: reference}))
		}
	}
	return objects
}

// withheld replaces a text that a caller typed and that may be a secret.
const withheld = "[withheld]"

var (
	// namePattern matches names, IDs and registries, but no URL with a password.
	namePattern = regexp.MustCompile(`^[0-9A-Za-z._:/-]{0,63}$`)
	// keyPattern finds tokens, invitations and unlock keys, including those of Docker.
	keyPattern = regexp.MustCompile(`(?i)(WDN|SWM)(TKN|INV|KEY)-`)
)

// named describes the object that the request names. The description never reaches the caller.
func (s *call) named(kind api.Kind, req any) *api.AuditObject {
	o := &api.AuditObject{Kind: kind, Name: resourceOf(req)}
	v := s.view().Whole()
	if _, existing := req.(interface{ GetReference() string }); existing {
		if id, err := v.Resolve(kind, o.Name); err == nil {
			o = describeStored(v.Object(kind, id), o)
		}
	}
	// No rule has checked the name yet, and people paste a token where its ID belongs.
	if o.Id == "" && (!namePattern.MatchString(o.Name) || keyPattern.MatchString(o.Name)) {
		o.Name = withheld
	}
	if zone := zoneOf(req); v.Zone(zone) != nil && !slices.Contains(o.Zones, zone) {
		o.Zones = append(slices.Clone(o.Zones), zone)
	}
	return o
}

// describeStored completes o with the ID, the name and the zones of the stored object.
func describeStored(stored *api.Object, o *api.AuditObject) *api.AuditObject {
	_, record := store.Unwrap(stored)
	o.Id, o.Name = record.GetId(), cmp.Or(nameOf(stored), stored.GetNode().GetHostname(), stored.GetTask().GetServiceName(), o.Name)
	switch r := record.(type) {
	case *api.Service:
		o.Zones = []string{r.GetSpec().GetTask().GetZone()}
	case *api.Task:
		o.Zones = []string{r.GetSpec().GetZone()}
	case *api.Node:
		o.Zones = []string{r.GetZone()}
	case interface{ GetZones() []string }:
		o.Zones = r.GetZones()
	}
	return o
}
