package volumes

import (
	"context"
	"errors"
	"fmt"
	"io"

	"warden"
	"warden/api"
	"warden/internal/running/volumetar"
	"warden/internal/shellword"
)

var errUntouched = warden.Errorf(warden.CodeUnavailable, "", "interrupted before the restore began; the volume's data is unchanged")

// sealCommand makes a file that a guarded zone takes.
const sealCommand = "age -r RECIPIENT -o volume.tar.age"

// check finds what is wrong with an archive while the tasks still run.
func (t *transfer) check(ctx context.Context, volume string, a *archive) error {
	if a.file == nil && a.survey != nil {
		return warden.Errorf(warden.CodeUnavailable, "", "the call has failed, and a pipe cannot be read again; repeat the command")
	}
	err := a.inspect(ctx)
	format, isOther := errors.AsType[*volumetar.Format](err)
	switch {
	case ctx.Err() != nil:
		return errUntouched
	case isOther:
		err = warden.Hint(err, t.formatHint(volume, a, format))
	case err != nil:
	case t.zone != nil:
		err = a.checkSignable()
	case a.file == nil && a.survey.Findings.Empty:
		err = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the archive has only an empty folder"),
			"check the source: Docker makes an empty volume for a name that it does not know. To empty the volume, restore from a file")
	case a.key == nil && len(a.identities) > 0:
		t.c.Warn("%s is not encrypted, so --identity is not used", a.name())
	}
	if err != nil {
		t.d.ReportMiss(ctx, api.Kind_KIND_VOLUME, volume)
	}
	return warden.Wrap("reading "+a.name(), err)
}

// inspect reads all of a file that is plain or compressed. It reads only the head of a pipe, and of
// other encrypted files, for which a second pass would add much of the restore's time.
func (a *archive) inspect(ctx context.Context) error {
	if a.survey = (&volumetar.Survey{HasRoot: true}); a.isBackup && a.strip == 0 {
		return nil
	}
	read := func(from io.Reader) error {
		plain, err := a.tar(from)
		if err == nil {
			a.survey, err = volumetar.Check(ctx, plain)
		}
		return err
	}
	head := a.preview()
	switch err := read(head); {
	case !head.cut:
		return err
	case a.file != nil && (a.key == nil || a.compressed):
		return read(a.all())
	}
	return nil
}

// checkSignable refuses what the signers of a guarded zone cannot name by its hash.
func (a *archive) checkSignable() error {
	const then = "`, and restore volume.tar.age with --identity"
	unsigned := warden.Errorf(warden.CodeInvalid, "", "a guarded zone takes only an encrypted file, because its signers sign the file's hash")
	switch {
	case a.strip > 0:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "",
			"--strip-components does not work in a guarded zone, because the signature covers only the file"),
			"run `tar -C FOLDER -c . | "+sealCommand+then)
	case a.key == nil:
		return warden.Hint(unsigned, "run `"+a.through(sealCommand)+then)
	case a.file == nil:
		return warden.Hint(unsigned, "save the archive in a file first")
	}
	return nil
}

// formatHint says how to restore an input that is not a tar archive.
func (t *transfer) formatHint(volume string, a *archive, format *volumetar.Format) string {
	restore := "wardenctl volume restore" + a.flags + " " + shellword.Quote(volume) + " -"
	if t.zone != nil {
		restore = sealCommand
	}
	switch {
	case len(a.head) == 0:
		return "the volume's data is unchanged; check the command that should have written the archive"
	case format.Filter != "":
		return "to replace the volume's data with it, run `" + a.through(format.Filter) + " | " + restore + "`"
	}
	return "load a dump with the database's own client. To replace the volume's files, unpack the new ones into a folder, " +
		"and run `tar -C FOLDER -c . | " + restore + "`"
}

// explain prints what the node has found in a restored archive.
func (t *transfer) explain(a *archive, found *api.ArchiveFindings) {
	t.progress.End()
	if uid := found.GetMissingUid(); uid != 0 {
		t.c.Warn("the volume belonged to user %d, but the archive names another owner; if the task cannot write, "+
			"make the archive again with `tar --owner=%[1]d`", uid)
	}
	if found == nil || a.isBackup {
		return
	}
	if found.TopFolder != "" {
		way := fmt.Sprint("repeat the command with --strip-components ", found.TopDepth)
		if t.zone != nil {
			way = "make the archive with `tar -C FOLDER -c .` or `docker cp CONTAINER:FOLDER/. -`"
		}
		t.c.Note("all files are in the folder %q inside the volume; if the task does not expect that folder, %s",
			warden.Clip(found.TopFolder), way)
	}
	if found.Empty {
		t.c.Warn("the archive has no files, so the volume is empty")
	}
	if found.LostAcls > 0 {
		t.c.Warn("some ACLs lack numeric IDs, or have a type that Linux lacks, and are not restored in full (%d in all); "+
			"on Linux, make the archive with `tar --xattrs`", found.LostAcls)
	}
	if found.AppleFiles > 0 {
		t.c.Warn("the volume has files named ._* from macOS (%d in all), which some programs mistake for data files; "+
			"to leave them out, make the archive with `COPYFILE_DISABLE=1 tar`", found.AppleFiles)
	}
}
