package idtoken

import (
	"context"
	"encoding/json"
	"net/url"

	"warden"
)

// FromGitHub requests the token of a job of GitHub Actions. address and bearer are the values of
// the job's variables ACTIONS_ID_TOKEN_REQUEST_URL and ACTIONS_ID_TOKEN_REQUEST_TOKEN. Errors:
// CodeInvalid, CodeUnavailable.
func FromGitHub(ctx context.Context, address, bearer string, target Target) (string, error) {
	const op = "requesting the job's ID token"
	u, err := url.Parse(address)
	if err != nil {
		return "", warden.Errorf(warden.CodeInvalid, op, "ACTIONS_ID_TOKEN_REQUEST_URL is not a URL")
	}
	query := u.Query()
	query.Set("audience", target.boundAudience())
	u.RawQuery = query.Encode()
	body, err := get(ctx, newClient(nil, address), u.String(), bearer)
	if err != nil {
		return "", warden.Wrap(op, err)
	}
	var answer struct{ Value string }
	if json.Unmarshal(body, &answer) != nil || answer.Value == "" {
		return "", warden.Errorf(warden.CodeUnavailable, op, "the answer has no token")
	}
	return answer.Value, nil
}
