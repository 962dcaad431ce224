package admission

import (
	"testing"

	"warden/api"
	"warden/internal/access/idtoken"
	"warden/internal/access/oidcrule"
)

func TestAnUnprovenAddressLeavesTheClaims(t *testing.T) {
	for proof, proven := range map[api.EmailProof]bool{api.EmailProof_EMAIL_PROOF_OPTIONAL: true, api.EmailProof_EMAIL_PROOF_REQUIRED: false} {
		token := &idtoken.Verified{Claims: oidcrule.Claims{"email": "kim@example.org"}}
		claims, missing := new(OIDC).claims(t.Context(), &api.OIDCIssuer{EmailProof: proof}, token, "")
		if (claims["email"] != nil) != proven || (missing.email == nil) != proven {
			t.Errorf("claims(%s) = %v, %v; want the address: %t", proof, claims, missing.email, proven)
		}
	}
}
