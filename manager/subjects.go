package manager

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"warden"
	"warden/api"
	"warden/door"
	"warden/internal/shellword"
	"warden/store"
)

// A client of the user's own CA is the operator to whom an admin has bound the certificate's
// subject. The subject takes the place of a key's ID, in the connection, in commands and in the
// audit log.

// admitSubject implements door.DockerPort.Admit. Errors: as for admit, and as for judgeSubject.
func (d *operatorDoor) admitSubject(ctx context.Context, voucher door.Voucher, remote netip.Addr) (door.Operator, error) {
	return d.admitBy(ctx, remote, func(v *store.View, now time.Time) (door.Operator, error) { return judgeSubject(v, voucher, now) })
}

// judgeSubject decides whether a client that a CA has vouched for may connect. Errors: CodeDenied,
// CodeExpired. Pure.
func judgeSubject(v *store.View, voucher door.Voucher, now time.Time) (door.Operator, error) {
	record := v.OperatorBySubject(voucher.Subject)
	if record == nil {
		return door.Operator{}, warden.Hint(warden.Errorf(warden.CodeDenied, "", "the certificate is valid, but no operator has its subject %s", voucher.Subject),
			fmt.Sprintf("ask an admin to run `wardenctl operator create NAME --role ROLE --subject %s`, "+
				"or for an existing operator `wardenctl operator update NAME --subject-add %[1]s`", shellword.Quote(voucher.Subject)))
	}
	o := door.Operator{ID: record.Id, Name: record.Name, KeyID: voucher.Subject, Voucher: voucher, Grants: grantsAt(record, now)}
	_, err := judgeConnection(v, o, now)
	return o, err
}

// judgeBinding is the part of judgeConnection for a client of a CA. record is nil after a removal.
func judgeBinding(record *api.Operator, o door.Operator, now time.Time) error {
	switch {
	case record == nil:
		return warden.Errorf(warden.CodeDenied, "", "operator %s was removed", o.Name)
	case !record.HasSubject(o.Voucher.Subject):
		return warden.Errorf(warden.CodeDenied, "", "the subject %s was removed from operator %s", o.Voucher.Subject, o.Name)
	case !now.Before(o.Voucher.NotAfter):
		return warden.Hint(warden.Errorf(warden.CodeExpired, "", "the client's certificate expired at %s", warden.FormatTime(o.Voucher.NotAfter)), "ask your CA for a new certificate")
	}
	return judgeGrants(record, o)
}

var errAnchorRemoved = warden.Errorf(warden.CodeDenied, "", "the CA of the client's certificate was removed from this manager's --tls-ca")
