package idtoken

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"warden"
)

// GitHub's token service fails now and then, and GitHub's own client repeats the request, too. The
// first pause is about githubPause, and each further pause doubles.
const (
	githubTries = 5
	githubPause = 500 * time.Millisecond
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
	client := &http.Client{Transport: bounded{plain, address}, Timeout: requestTimeout}
	body, err := getWithRetries(ctx, client, u.String(), bearer)
	if err != nil {
		return "", warden.Wrap(op, err)
	}
	var answer struct{ Value string }
	if json.Unmarshal(body, &answer) != nil || answer.Value == "" {
		return "", warden.Errorf(warden.CodeUnavailable, op, "the answer has no token")
	}
	return answer.Value, nil
}

// getWithRetries is like get, but repeats a request unless the server has refused it for good.
func getWithRetries(ctx context.Context, client *http.Client, address, bearer string) ([]byte, error) {
	for try := 0; ; try++ {
		body, err := get(ctx, client, address, bearer)
		status, pause := statusOf(err), githubPause<<try
		final := status/100 == 4 && status != http.StatusRequestTimeout && status != http.StatusTooManyRequests
		if err == nil || final || try == githubTries-1 {
			return body, err
		}
		if !warden.Sleep(ctx, pause/2+rand.N(pause)) {
			return body, err
		}
	}
}
