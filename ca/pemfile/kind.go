package pemfile

import (
	"crypto/x509"
	"slices"

	"golang.org/x/crypto/cryptobyte"
	"golang.org/x/crypto/cryptobyte/asn1"

	"warden"
)

// kind is the type of a block's content, in the words that error messages use.
type kind string

const (
	certificate kind = "certificate"
	privateKey  kind = "private key"
	publicKey   kind = "public key"
	sshKey      kind = "key in OpenSSH's format"
	request     kind = "certificate signing request (CSR)"
	revocations kind = "revocation list (CRL)"
	pkcs7       kind = "PKCS#7 bundle"
	pkcs12      kind = "PKCS#12 archive"
)

const (
	labelCertificate = "CERTIFICATE"
	labelPKCS7       = "PKCS7"
	labelPKCS8       = "PRIVATE KEY"
	labelPKCS1       = "RSA PRIVATE KEY"
	labelSEC1        = "EC PRIVATE KEY"
	labelEncrypted   = "ENCRYPTED PRIVATE KEY"
)

// kinds has the kind of each PEM label.
var kinds = map[string]kind{
	labelCertificate: certificate, "X509 CERTIFICATE": certificate, "TRUSTED CERTIFICATE": certificate,
	labelPKCS8: privateKey, labelPKCS1: privateKey, labelSEC1: privateKey, labelEncrypted: privateKey, "DSA PRIVATE KEY": privateKey,
	"PUBLIC KEY": publicKey, "RSA PUBLIC KEY": publicKey, "OPENSSH PRIVATE KEY": sshKey,
	"CERTIFICATE REQUEST": request, "NEW CERTIFICATE REQUEST": request,
	labelPKCS7: pkcs7, "CMS": pkcs7, "PKCS #7 SIGNED DATA": pkcs7, "CERTIFICATE CHAIN": pkcs7,
	"X509 CRL": revocations, "PKCS12": pkcs12,
}

// labelOf guesses the PEM label from the ASN.1 structure of the first DER value. It returns "" if
// no label fits.
func labelOf(der []byte) string {
	if isBundle(der) {
		return labelPKCS7
	}
	var body, field cryptobyte.String
	if s := cryptobyte.String(der); !s.ReadASN1(&body, asn1.SEQUENCE) {
		return ""
	}
	var tags []asn1.Tag
	for !body.Empty() {
		var tag asn1.Tag
		if !body.ReadAnyASN1(&field, &tag) {
			return ""
		}
		tags = append(tags, tag)
	}
	starts := func(want ...asn1.Tag) bool { return len(tags) >= len(want) && slices.Equal(tags[:len(want)], want) }
	switch {
	case starts(asn1.SEQUENCE, asn1.SEQUENCE, asn1.BIT_STRING):
		if isRequest(der) {
			return "CERTIFICATE REQUEST"
		}
		if _, err := x509.ParseRevocationList(der); err == nil {
			return "X509 CRL"
		}
		return labelCertificate
	case starts(asn1.SEQUENCE, asn1.OCTET_STRING):
		return labelEncrypted
	case starts(asn1.SEQUENCE, asn1.BIT_STRING):
		return "PUBLIC KEY"
	case starts(asn1.INTEGER, asn1.SEQUENCE, asn1.OCTET_STRING):
		return labelPKCS8
	case starts(asn1.INTEGER, asn1.SEQUENCE):
		return "PKCS12"
	case starts(asn1.INTEGER, asn1.INTEGER, asn1.INTEGER):
		return labelPKCS1
	case starts(asn1.INTEGER, asn1.OCTET_STRING):
		return labelSEC1
	case starts(asn1.OBJECT_IDENTIFIER, asn1.Tag(0).ContextSpecific().Constructed()):
		return labelPKCS7
	}
	return ""
}

// isRequest reports whether der has the structure of a CSR, even with a key that crypto/x509 cannot
// parse. The signed part of a CSR has a version, a subject, a key and attributes (RFC 2986, 4.1).
func isRequest(der cryptobyte.String) bool {
	var body, info cryptobyte.String
	return der.ReadASN1(&body, asn1.SEQUENCE) && body.ReadASN1(&info, asn1.SEQUENCE) &&
		info.SkipASN1(asn1.INTEGER) && info.SkipASN1(asn1.SEQUENCE) && info.SkipASN1(asn1.SEQUENCE) &&
		info.PeekASN1Tag(asn1.Tag(0).ContextSpecific().Constructed())
}

func wrongKind(got, want kind) error {
	hint := "name the file that contains the " + string(want)
	switch {
	case want == request:
		hint = "make a request from the private key with `openssl req -new -key KEY -subj /CN=host -out host.csr`"
	case got == pkcs12:
		hint = "convert it with `openssl pkcs12 -in FILE -out ca.pem`"
	case got == request && want == certificate:
		hint = "have your CA sign the request, and use the certificate that it returns"
	case got == sshKey && want == privateKey:
		hint = "convert a copy with `ssh-keygen -p -m PKCS8 -f COPY`"
	}
	return fail(warden.CodeInvalid, hint, "the file contains a %s, not a %s in PEM or DER", got, want)
}
