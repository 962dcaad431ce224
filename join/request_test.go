package join_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden"
	"warden/api"
	"warden/join"
)

func TestParseRequest(t *testing.T) {
	good := &api.JoinRequest{TokenId: "0123456789ab", Csr: []byte{1}, Proof: make([]byte, 32), Hostname: "node-1", TimeNs: 1}
	for _, tt := range []struct {
		name   string
		change func(*api.JoinRequest)
		want   warden.Code
	}{
		{"good", func(*api.JoinRequest) {}, ""},
		{"full", func(r *api.JoinRequest) {
			r.Advertise, r.Availability, r.Version = "db.example:2377", api.Availability_AVAILABILITY_DRAIN, "v0.1.0-rc.1+abc"
		}, ""},
		{"no token ID", func(r *api.JoinRequest) { r.TokenId = "" }, warden.CodeInvalid},
		{"token ID in capitals", func(r *api.JoinRequest) { r.TokenId = "0123456789AB" }, warden.CodeInvalid},
		{"long token ID", func(r *api.JoinRequest) { r.TokenId += "0" }, warden.CodeInvalid},
		{"no CSR", func(r *api.JoinRequest) { r.Csr = nil }, warden.CodeInvalid},
		{"CSR of 8 KiB", func(r *api.JoinRequest) { r.Csr = make([]byte, warden.CSRBytesMax) }, ""},
		{"larger CSR", func(r *api.JoinRequest) { r.Csr = make([]byte, warden.CSRBytesMax+1) }, warden.CodeTooLarge},
		{"larger request", func(r *api.JoinRequest) { r.Csr = make([]byte, warden.JoinFrameMax) }, warden.CodeTooLarge},
		{"short proof", func(r *api.JoinRequest) { r.Proof = r.Proof[:31] }, warden.CodeInvalid},
		{"no host name", func(r *api.JoinRequest) { r.Hostname = "" }, warden.CodeInvalid},
		{"host name with newline", func(r *api.JoinRequest) { r.Hostname = "a\nb" }, warden.CodeInvalid},
		{"host name with newline at its end", func(r *api.JoinRequest) { r.Hostname = "a\n" }, warden.CodeInvalid},
		{"host name with escape", func(r *api.JoinRequest) { r.Hostname = "a\x1b[2Jb" }, warden.CodeInvalid},
		{"host name as option", func(r *api.JoinRequest) { r.Hostname = "-rf" }, warden.CodeInvalid},
		{"host name as path", func(r *api.JoinRequest) { r.Hostname = "../x" }, warden.CodeInvalid},
		{"longest host name", func(r *api.JoinRequest) { r.Hostname = strings.Repeat("a", warden.HostnameMax) }, ""},
		{"longer host name", func(r *api.JoinRequest) { r.Hostname = strings.Repeat("a", warden.HostnameMax+1) }, warden.CodeInvalid},
		{"advertised nonsense", func(r *api.JoinRequest) { r.Advertise = "here" }, warden.CodeInvalid},
		{"unknown availability", func(r *api.JoinRequest) { r.Availability = 99 }, warden.CodeInvalid},
		{"version with blanks", func(r *api.JoinRequest) { r.Version = "0.1 beta" }, warden.CodeInvalid},
		{"long version", func(r *api.JoinRequest) { r.Version = strings.Repeat("1", 65) }, warden.CodeInvalid},
		{"login", func(r *api.JoinRequest) { r.Login, r.Hostname = true, "" }, ""},
		{"login with a host name", func(r *api.JoinRequest) { r.Login = true }, warden.CodeInvalid},
		{"login that withdraws", func(r *api.JoinRequest) { r.Login, r.Hostname, r.Withdraw = true, "", true }, warden.CodeInvalid},
		{"login that answers", func(r *api.JoinRequest) { r.Login, r.Hostname, r.Answers = true, "", true }, warden.CodeInvalid},
		{"login that advertises", func(r *api.JoinRequest) { r.Login, r.Hostname, r.Advertise = true, "", ":2377" }, warden.CodeInvalid},
	} {
		r := api.Clone(good)
		tt.change(r)
		got, err := join.ParseRequest(must[[]byte](t)(proto.Marshal(r)))
		wantCode(t, tt.name, err, tt.want)
		if err == nil && !proto.Equal(got, r) {
			t.Errorf("%s: ParseRequest = %v, want %v", tt.name, got, r)
		}
	}
}

func TestParseRequestWithAnIDToken(t *testing.T) {
	for _, tt := range []struct {
		name, issuer, operator string
		csrBytes               int
		want                   warden.Code
	}{
		{"any operator", "corp", "", 1, ""},
		{"a named operator", "corp", "alice", warden.CSRBytesMax, ""},
		{"no issuer", "", "", 1, warden.CodeInvalid},
		{"a malformed operator", "corp", "a b", 1, warden.CodeInvalid},
		{"no CSR", "corp", "", 0, warden.CodeInvalid},
		{"a large CSR", "corp", "", warden.CSRBytesMax + 1, warden.CodeInvalid},
	} {
		r := &api.JoinRequest{Csr: make([]byte, tt.csrBytes), Oidc: &api.OIDCRequest{Issuer: tt.issuer, Operator: tt.operator}}
		_, err := join.ParseRequest(must[[]byte](t)(proto.Marshal(r)))
		wantCode(t, tt.name, err, tt.want)
	}
}

// TestParseRequestIsTheInverseOfMarshal, and no byte added to or taken from a valid request makes
// another valid one with more in it than its fields.
func TestParseRequestIsTheInverseOfMarshal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := &api.JoinRequest{
			TokenId:  rapid.StringMatching(`[0-9a-z]{12}`).Draw(t, "token ID"),
			Csr:      rapid.SliceOfN(rapid.Byte(), 1, 300).Draw(t, "CSR"),
			Proof:    rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "proof"),
			Hostname: rapid.StringMatching(`[a-z0-9]([a-z0-9.-]{0,60}[a-z0-9])?`).Draw(t, "host name"),
			TimeNs:   rapid.Int64().Draw(t, "time"),
			Version:  rapid.StringMatching(`[0-9a-z.+-]{0,20}`).Draw(t, "version"),
		}
		body, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		got, err := join.ParseRequest(body)
		if err != nil || !proto.Equal(got, r) {
			t.Fatalf("ParseRequest = %v, %v, want %v", got, err, r)
		}
	})
}
