package ca

import (
	"bytes"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
)

// rotation holds the flags of a CA rotation.
type rotation struct {
	c                     *cli.Run
	files                 KeyFiles
	caCert, caKey, rootIn string
	store, quiet, detach  bool
	deadline              time.Duration
	request               api.RotateCARequest
}

// add declares the flags of each command that can begin a root rotation.
func (r *rotation) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	opt.Var(flags, &r.deadline, "deadline", "duration", "how long a new root waits for nodes that are down (default 24h)", opt.ParseDuration)
	opt.Var(flags, &r.request.OnDeadline, "on-deadline", "re-enrol|expel|wait",
		"whether those nodes then need an approval, are removed, or are waited for (default re-enrol)", parseOnDeadline)
	flags.BoolVarP(&r.quiet, "quiet", "q", false, "show no progress")
	flags.BoolVarP(&r.detach, "detach", "d", false, "return at once, instead of waiting until the old root has left")
}

func parseOnDeadline(s string) (api.OnDeadline, error) {
	for n := range api.OnDeadline_name {
		if word := api.OnDeadline(n).Word(); strings.EqualFold(s, word) || word == "re-enrol" && strings.EqualFold(s, "re-enroll") {
			return api.OnDeadline(n), nil
		}
	}
	return 0, errors.New("want re-enrol, expel or wait")
}

// rotate implements `swarm ca --rotate`.
func (r *rotation) rotate(cmd *cobra.Command) (err error) {
	defer r.files.Wipe()
	defer func() { clear(r.request.Data) }()
	switch {
	case r.caKey != "" && r.caCert == "":
		return opt.Usage(cmd, "--ca-key needs --ca-cert")
	case r.caCert != "" && r.caKey+r.files.kms == "":
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "--ca-cert needs --ca-key or --root-kms"),
			"to keep the key of your CA out of the cluster, see `wardenctl swarm ca csr --help`")
	}
	var present crypto.Signer
	if r.rootIn != "" {
		if present, err = r.files.readKey(cmd.Context(), r.rootIn); err != nil {
			return err
		}
	}
	if err := r.files.Prepare(cmd); err != nil {
		return err
	}
	if r.files.kms != "" {
		r.request.Place, r.request.Data = api.RootPlace_ROOT_PLACE_HSM, []byte(r.files.kms)
	}
	if r.caCert != "" {
		if err := r.readCA(cmd.Context()); err != nil {
			return err
		}
	}
	return r.run(cmd, func(ctx context.Context, d *cli.Daemon, before *api.Cluster) error {
		if r.rootIn+r.files.RootOut != "" {
			return r.offline(ctx, d, before, present)
		}
		if r.caCert+r.files.kms == "" && !r.store && before.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "rotating the CA", "the root key is %s: say where the new one is to be",
				before.RootKeyPlace()),
				"give --root-out, --root-kms, --ca-key or --store-root-key. To keep the root and replace the issuing CA, "+
					before.HowToRotateIssuing())
		}
		return r.send(ctx, d)
	})
}

// readCA puts --ca-cert and --ca-key into the request. If there are several certificates, it picks
// the one that matches the key or, without a key, the lowest in the chain.
func (r *rotation) readCA(ctx context.Context) error {
	certs, err := readCertificates(r.caCert)
	if err != nil {
		return err
	}
	all := slices.Clone(certs)
	if r.caKey != "" {
		key, err := r.files.readKey(ctx, r.caKey)
		if err != nil {
			return err
		}
		if certs = slices.DeleteFunc(certs, func(c *x509.Certificate) bool { return !ca.SameKey(c.PublicKey, key.Public()) }); len(certs) == 0 {
			return warden.Errorf(warden.CodeInvalid, "", "the key in %s belongs to no certificate in %s", r.caKey, r.caCert)
		}
		if r.request.Data, err = x509.MarshalPKCS8PrivateKey(key); err != nil {
			return warden.Recode(warden.CodeInvalid, r.caKey, err)
		}
		certs = []*x509.Certificate{slices.MaxFunc(certs, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })}
	} else if certs, err = ca.SortChain(certs, time.Now()); err != nil {
		return warden.Wrap(r.caCert, err)
	}
	above := ca.Above(certs[0], all)
	if why := ca.ExplainPSS(append(certs[:1:1], above...)...); why != nil && len(all) > 1+len(above) {
		r.c.Warn("the cluster ignores the higher CAs in %s: %v; %s", r.caCert, why, warden.HintOf(why))
	}
	r.request.RootCert, r.request.RootChain = certs[0].Raw, rootChain(above)
	_, err = ca.ParseRoot(certs[0].Raw, time.Now())
	return warden.Wrap(r.caCert, err)
}

// offline signs the cluster's next issuing CA locally, with either a new root or the current root.
// present is the current root's key, or nil.
func (r *rotation) offline(ctx context.Context, d *cli.Daemon, before *api.Cluster, present crypto.Signer) error {
	if present != nil {
		if err := checkRootKey(before, present, r.rootIn); err != nil {
			return err
		}
	}
	now, err := requestIssuing(ctx, d)
	if err != nil {
		return err
	}
	csr, err := ca.ParseCSR(now.GetIssuingCsr())
	if err != nil {
		return err
	}
	sign := func(root []byte, key crypto.Signer) (err error) {
		q := &r.request
		q.Place, q.RootCert = api.RootPlace_ROOT_PLACE_FILE, root
		if q.IssuingCert, err = ca.SignIssuing(root, key, now.GetId(), now.GetIssuingGeneration()+1, csr.Public, time.Now()); err != nil {
			return err
		}
		if r.files.RootOut == "" {
			q.RootCrl, err = signRootList(now, key, true)
		} else if q.RootCrl, err = ca.NewStoredCRL(root, key, nil, time.Now()); err == nil && present != nil {
			if q.CrossCert, err = ca.CrossSign(now.GetRootCert(), present, now.GetId(), q.IssuingCert, time.Now()); err == nil {
				q.CrossCrl, err = signRootList(now, present, true)
			}
		}
		// A failure here is only a warning. Only programs outside the cluster need the revocation
		// lists and the cross certificate, and replacing an exposed issuing CA is urgent.
		if err != nil {
			r.c.Warn("%v", err)
		}
		return r.send(ctx, d)
	}
	if r.files.RootOut == "" {
		return sign(now.GetRootCert(), present)
	}
	return r.files.withNewRoot(now.GetId(), sign)
}

func (r *rotation) send(ctx context.Context, d *cli.Daemon) error {
	r.request.DeadlineNs = int64(r.deadline)
	_, err := d.Control.RotateCA(ctx, &r.request)
	return err
}

// run makes the change, waits as the flags request, and prints the outcome.
func (r *rotation) run(cmd *cobra.Command, change func(ctx context.Context, d *cli.Daemon, before *api.Cluster) error) error {
	return r.c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		if r.caKey != "" {
			r.c.WillSendKey(d, "the root key")
		}
		before, err := d.Cluster(ctx)
		if err != nil {
			return err
		}
		if err := change(ctx, d, before); err != nil {
			return err
		}
		now, err := d.Cluster(ctx)
		if err != nil {
			return err
		}
		root := r.request.RootCert
		if len(root) > 0 && !bytes.Equal(root, now.GetRootCert()) {
			return errSuperseded
		}
		warnOfChain(r.c, now)
		noteRootList(r.c, now, len(r.request.RootCrl) > 0)
		switch {
		case r.request.Amends(before) && !proto.Equal(before.GetRootChain(), now.GetRootChain()):
			return r.c.Println("The root and the issuing CA stay. The cluster has stored the chain of the root.")
		case len(root) > 0 && bytes.Equal(root, before.GetRootCert()):
			fmt.Fprint(r.c.Stdout, "The root stays. ")
			return writeIssuing(r.c, now)
		}
		if roots, err := ca.ParseChain([][]byte{before.GetRootCert(), r.request.RootCert}); err == nil &&
			ca.SameKey(roots[0].PublicKey, roots[1].PublicKey) {
			r.c.Warn("the new root has the key of the old one: whoever has that key can still sign")
		}
		if before.GetRootRotation().UnderWay() && !bytes.Equal(before.GetRootCert(), now.GetRootCert()) {
			r.c.Warn("another rotation had not ended: this one takes its place")
		}
		if !cmd.Flags().Changed("timeout") { // the rotation has a deadline of its own
			ctx, d.Patience = cmd.Context(), r.c.Timeout
		}
		if err := r.await(ctx, d, now.GetRootRotation()); err != nil {
			return err
		}
		return writeCertificates(r.c, append([][]byte{now.GetRootCert()}, now.GetRootChain().GetCerts()...))
	})(cmd, nil)
}
