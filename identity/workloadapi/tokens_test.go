package workloadapi

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/proto/spiffe/workload"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"warden/executor"
	"warden/internal/keys/jwtsvid"
)

// withTokens returns files for the task "web" with a new key, a valid token for "vault", an expired
// token for "old", and no token for "withdrawn".
func withTokens() executor.IdentityFiles {
	key, files := must(rsa.GenerateKey(rand.Reader, jwtsvid.KeyBits)), newFiles("web")
	sign := func(audience string, left time.Duration) string {
		claims := jwtsvid.Claims{Subject: "spiffe://example.org/web", Audience: audience, Expiry: time.Now().Add(left).Unix(), Zone: "pci"}
		return must(must(jwtsvid.NewSigner(key)).Sign(claims))
	}
	files.KeySet = must(jwtsvid.KeySet([][]byte{must(x509.MarshalPKIXPublicKey(key.Public()))}))
	files.Tokens = map[string]string{"vault": sign("vault", time.Hour), "old": sign("old", -time.Hour), "withdrawn": ""}
	return files
}

// A task gets only its own tokens, for one granted audience at a time, and its bundle follows a
// change of key. Validation refuses a wrong audience, an expired token and a replaced key.
func TestTokens(t *testing.T) {
	n := newNode(t)
	n.start("web")
	first := n.update("web", withTokens())
	client, ctx := workload.NewSpiffeWorkloadAPIClient(n.dial("web")), n.withHeader()
	bundles := must(client.FetchJWTBundles(ctx, &workload.JWTBundlesRequest{}))
	firstKeys := string(must(bundles.Recv()).Bundles["spiffe://example.org"])
	files := n.update("web", withTokens())
	if keys := string(must(bundles.Recv()).Bundles["spiffe://example.org"]); keys == firstKeys || !strings.Contains(keys, `"use":"jwt-svid"`) {
		t.Errorf("FetchJWTBundles() = %s after an update, want another key for JWT-SVIDs", keys)
	}
	for _, c := range []struct {
		audiences, id string
		want          codes.Code
	}{
		{"vault", "", codes.OK}, {"vault", "spiffe://example.org/web", codes.OK}, {"vault", "spiffe://example.org/db", codes.PermissionDenied},
		{"other", "", codes.PermissionDenied}, {"withdrawn", "", codes.PermissionDenied}, {"vault other", "", codes.PermissionDenied},
		{"old", "", codes.Unavailable}, {"", "", codes.InvalidArgument},
	} {
		got, err := client.FetchJWTSVID(ctx, &workload.JWTSVIDRequest{Audience: strings.Fields(c.audiences), SpiffeId: c.id})
		if status.Code(err) != c.want || err == nil && got.Svids[0].Svid != files.Tokens["vault"] {
			t.Errorf("FetchJWTSVID(%q, %q) = %v, want %v", c.audiences, c.id, err, c.want)
		}
	}
	got, err := client.ValidateJWTSVID(ctx, &workload.ValidateJWTSVIDRequest{Audience: "vault", Svid: files.Tokens["vault"]})
	if got.GetSpiffeId() != "spiffe://example.org/web" || got.GetClaims().AsMap()["zone"] != "pci" {
		t.Errorf("ValidateJWTSVID(a valid token) = %v, %v, want its ID and its claims", got, err)
	}
	for name, r := range map[string]*workload.ValidateJWTSVIDRequest{
		"another audience": {Audience: "other", Svid: files.Tokens["vault"]}, "an expired token": {Audience: "old", Svid: files.Tokens["old"]},
		"a replaced key": {Audience: "vault", Svid: first.Tokens["vault"]}, "no token": {Audience: "vault", Svid: "a.b.c"},
	} {
		if _, err := client.ValidateJWTSVID(ctx, r); status.Code(err) != codes.InvalidArgument {
			t.Errorf("ValidateJWTSVID(%s) = %v, want %v", name, err, codes.InvalidArgument)
		}
	}
}
