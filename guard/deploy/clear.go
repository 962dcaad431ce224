package deploy

import (
	"warden/api"
	"warden/guard"
)

// Exposure names a secret whose value a call lets the managers know.
type Exposure struct {
	// Reference is the name of a new secret, or whatever the call gives for an existing secret.
	Reference string
	New       bool
	Zones     []string // of a new secret
}

// Exposures returns the secrets whose values a call of the service Control sends in clear, or has
// the managers generate. The steps of a plan count as the calls that they announce.
func Exposures(method string, request any) (all []Exposure) {
	create := func(r *api.CreateSecretRequest) {
		if r != nil && !sealed(r.GuardedVersion, r.Data) {
			all = append(all, Exposure{Reference: r.Name, New: true, Zones: r.Zones})
		}
	}
	rotate := func(r *api.RotateSecretRequest) {
		if r != nil && r.Revoked == 0 && !sealed(r.GuardedVersion, r.Data) {
			all = append(all, Exposure{Reference: r.Reference})
		}
	}
	switch method {
	case api.Control_CreateSecret_FullMethodName:
		create(request.(*api.CreateSecretRequest))
	case api.Control_RotateSecret_FullMethodName:
		rotate(request.(*api.RotateSecretRequest))
	case api.Control_UpdateSecret_FullMethodName:
		if r := request.(*api.UpdateSecretRequest); len(r.Data) > 0 {
			all = append(all, Exposure{Reference: r.Reference})
		}
	case api.Control_CheckPlan_FullMethodName:
		for _, step := range request.(*api.CheckPlanRequest).Steps {
			create(step.GetCreateSecret())
			rotate(step.GetRotateSecret())
		}
	}
	return all
}

// sealed reports whether a request is for a guarded zone, and has a ciphertext or no data.
func sealed(guardedVersion uint64, data []byte) bool {
	return guardedVersion != 0 && (len(data) == 0 || guard.SealedTo(data) != "")
}
