package control

import (
	"cmp"
	"errors"
	"path"

	"warden/api"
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
	"PushCharter":        {"push charter", api.Kind_KIND_ZONE},
	"ReadCharter":        {"read charter", api.Kind_KIND_ZONE},
	"VerifyZone":         {"verify zone", api.Kind_KIND_ZONE},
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
	"ReportRefusal":      {action: "report refusal"},

	"CreateBackup":          {action: "create backup"},
	"AddBackupRecipient":    {action: "add backup recipient"},
	"RemoveBackupRecipient": {action: "remove backup recipient"},

	"IdentityStatus": {action: "read identity status"},
	"RotateIdentity": {action: "rotate workload CA"},
	"IssueIdentity":  {action: "issue identity"},
}

// recordDenial queues a note for the audit log if err is a denial, or if the call has met an object
// that is hidden from the caller. It returns err, so the caller's answer never depends on the note.
// Only the manager that made the decision sees a denial, because forwarding keeps only an error's
// code and texts. The apply records its own refusals. Each refusal therefore gets one record.
func (s *call) recordDenial(method string, req any, err error) error {
	a := attempts[path.Base(method)]
	if _, ok := errors.AsType[denial](err); !ok {
		s.recordHidden(a, req, err)
		return err
	}
	if r, ok := req.(*api.ListRequest); ok && r.Kind == api.Kind_KIND_CONFIG_VERSION {
		a = attempted{"read config", api.Kind_KIND_CONFIG}
	}
	// A request for several objects is recorded with the first one.
	if r, ok := req.(interface{ GetReferences() []string }); ok && len(r.GetReferences()) > 0 {
		req = &api.ReferenceRequest{Reference: r.GetReferences()[0]}
	}
	if a.kind == api.Kind_KIND_ZONE && resourceOf(req) == "" { // a call about a charter
		req = &api.ReferenceRequest{Reference: zoneOf(req)}
	}
	var objects []*api.AuditObject
	if a.kind != api.Kind_KIND_UNSPECIFIED {
		objects = append(objects, s.named(a.kind, req))
	}
	s.refused(cmp.Or(a.action, "call"), err, objects...)
	return err
}
