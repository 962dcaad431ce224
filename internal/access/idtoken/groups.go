package idtoken

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/access/oidcrule"
)

// graphPagesMax limits the pages of groups that one login reads. A page has up to 999 groups.
const graphPagesMax = 10

// Groups returns the claim "groups" for a token that lacks it, or nil if the provider has none.
// info must be the result of Userinfo, which proves that the access token is the subject's. Groups
// waits at most fetchTimeout. Errors: as for Userinfo.
func (v *Verifier) Groups(ctx context.Context, issuer *api.OIDCIssuer, token *Verified, accessToken string,
	info oidcrule.Claims) (any, error) {
	// At Okta and Keycloak, each client has its own rule for this claim. The owner of another
	// client must not choose the answer by bringing that client's access token.
	if token.id.AccessTokenHash != "" && token.id.VerifyAccessToken(accessToken) != nil {
		return nil, warden.Errorf(warden.CodeDenied, "", "the access token was not issued with the ID token")
	}
	// Above 200 groups, Entra's token only says that the groups are elsewhere.
	if elsewhere, _ := token.Claims["_claim_names"].(map[string]any); info["groups"] != nil || elsewhere["groups"] == nil {
		return info["groups"], nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	client := newClient(v.transport, issuer.Url)
	provider, _, err := discover(ctx, client, issuer.Url)
	if err != nil {
		return nil, failed(err)
	}
	// Entra's userinfo is a part of Microsoft Graph, so the access token goes to no further host.
	graph, isGraph := strings.CutSuffix(provider.UserInfoEndpoint(), "/oidc/userinfo")
	if !isGraph {
		return nil, nil
	}
	return graphGroups(ctx, client, graph, accessToken)
}

// graphGroups returns the IDs of the groups of the access token's holder, including nested groups.
func graphGroups(ctx context.Context, client *http.Client, graph, accessToken string) (any, error) {
	const fewer = "make Entra send only the groups that are assigned to the application"
	var groups []any
	address := graph + "/v1.0/me/transitiveMemberOf?$select=id&$top=999"
	for range graphPagesMax {
		body, err := get(ctx, client, address, accessToken)
		if statusOf(err) == http.StatusForbidden {
			err = warden.Errorf(warden.CodeDenied, "", "the account has more than 200 groups, and Microsoft Graph refuses to list them")
			return nil, warden.Hint(err,
				"ask an admin to repeat `wardenctl oidc add` with its other flags and --scope profile,email,User.Read, or to "+fewer)
		} else if err != nil {
			return nil, failedWith(accessToken, err)
		}
		var page struct {
			Value []struct{ ID string }
			Next  string `json:"@odata.nextLink"`
		}
		err = json.Unmarshal(body, &page)
		leadsElsewhere := page.Next != "" && !strings.HasPrefix(page.Next, graph+"/")
		if err != nil || leadsElsewhere {
			return nil, warden.Errorf(warden.CodeUnavailable, "", "the answer of Microsoft Graph is malformed, or leads to another host")
		}
		for _, group := range page.Value {
			groups = append(groups, group.ID)
		}
		if page.Next == "" {
			return groups, nil
		}
		address = page.Next
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeDenied, "", "Microsoft Graph lists more than %d groups", len(groups)),
		"ask an admin to "+fewer)
}
