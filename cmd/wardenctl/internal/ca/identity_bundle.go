package ca

import (
	"context"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"math/big"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/keys/jwtsvid"
)

// bundleRefresh is how often the reader of a SPIFFE bundle is told to fetch the bundle again.
const bundleRefresh = 5 * time.Minute

func identityBundleCommand(c *cli.Run) *cobra.Command {
	var spiffe bool
	cmd := &cobra.Command{
		Use:   "bundle",
		Short: "Print the CAs that outsiders need to trust the tasks",
		Long: `Print the trust bundle: the certificates of the CAs that sign the identities of tasks and outside hosts. The bundle
holds no secret.

A rotation adds the next CA to the bundle before that CA signs, by default 24 hours before. Programs outside the cluster should
therefore fetch the bundle several times a day.

--format spiffe prints the JSON of the SPIFFE standard, which other trust domains import. It also has the keys for tokens.`,
		Example: "  wardenctl identity bundle > bundle.pem\n  wardenctl identity bundle --format spiffe",
		Args:    opt.Takes(0, 0),
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			st, err := identityStatus(ctx, d)
			switch {
			case err != nil:
				return err
			case st.GetCa() == nil:
				return warden.Hint(warden.Errorf(warden.CodeNotFound, "reading the trust bundle", "the cluster has no workload CA yet"),
					"an admin creates one with `wardenctl identity rotate`; so does the first service with --identity")
			case !spiffe:
				return writeCertificates(c, st.GetCa().Bundle())
			}
			bundle, err := SpiffeBundle(st.GetCa())
			if err != nil {
				return warden.Recode(warden.CodeCorrupt, "reading the trust bundle", err)
			}
			return ui.WriteObject(c.Stdout, bundle)
		}),
	}
	const formatHelp = "the format of the bundle; json means spiffe (default pem)"
	opt.Var(cmd.Flags(), &spiffe, "format", "pem|spiffe", formatHelp, func(s string) (bool, error) {
		if s = strings.ToLower(s); s != "pem" && s != "spiffe" && s != "json" {
			return false, errors.New("want pem or spiffe")
		}
		return s != "pem", nil
	})
	return cmd
}

// SpiffeBundle returns the bundle as the JWK set (RFC 7517) that the SPIFFE standard defines. Pure.
func SpiffeBundle(w *api.WorkloadCA) (dockerview.Object, error) {
	var keys []dockerview.Object
	for _, der := range w.Bundle() {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		key, ok := cert.PublicKey.(*ecdsa.PublicKey)
		if !ok {
			return nil, errors.New("the key of a CA is not an ECDSA key")
		}
		point, err := key.Bytes() // one byte for the form, then X and Y
		if err != nil {
			return nil, err
		}
		middle, encode := 1+len(point)/2, base64.RawURLEncoding.EncodeToString
		keys = append(keys, dockerview.Object{
			{"use", "x509-svid"}, {"kty", "EC"}, {"crv", key.Params().Name}, {"x", encode(point[1:middle])}, {"y", encode(point[middle:])},
			{"x5c", []string{base64.StdEncoding.EncodeToString(der)}},
		})
	}
	tokenKeys, err := jwtsvid.Keys(w.TokenKeys(), jwtsvid.UseSPIFFE)
	if err != nil {
		return nil, err
	}
	for _, k := range tokenKeys {
		key, encode := k.Key.(*rsa.PublicKey), base64.RawURLEncoding.EncodeToString
		keys = append(keys, dockerview.Object{
			{"use", k.Use}, {"kty", "RSA"}, {"kid", k.KeyID}, {"n", encode(key.N.Bytes())}, {"e", encode(big.NewInt(int64(key.E)).Bytes())},
		})
	}
	return dockerview.Object{{"keys", keys}, {"spiffe_sequence", w.GetSequence()}, {"spiffe_refresh_hint", int(bundleRefresh.Seconds())}}, nil
}
