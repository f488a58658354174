package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
)

// A Trial describes the calls that a writer will need. Try makes them with a test object, so that a missing permission or a wrong
// setting shows before the first real write.
type Trial struct {
	Key     string // of the test object; no other caller may use it at the same time
	Options Options
	// These permissions are needed in addition to s3:PutObject. List means that Find must work.
	List, Get, Delete bool
	Multipart         bool // objects can be larger than PartSize
	// Unseen means that no test object may appear, because others read the location. At S3, the trial then sends one part of a
	// multipart upload, and aborts it. In a directory, it only creates the bucket and checks the key.
	Unseen bool
	// Lacks gets the failures that do not stop the writer. It may be nil.
	Lacks func(error)
}

// ErrNoKMS means that a store has accepted Options.KMSKey and ignored it.
var ErrNoKMS = errors.New("the store does not encrypt objects with KMS keys")

// Try makes the calls of a trial, and removes the test object if it may. See IsPermanent for its errors.
func Try(ctx context.Context, s Store, t Trial) error {
	if t.Lacks == nil {
		t.Lacks = func(error) {}
	}
	if err := t.prepare(ctx, s); err != nil || t.Unseen {
		return err
	}
	err := tryWrite(func(replace bool) error {
		upload := s.Upload(ctx, t.Key, t.Options)
		defer upload.Close()
		return upload.Commit(replace)
	})
	if err != nil {
		return err
	}
	err = t.readBack(ctx, s)
	if kept := s.Delete(ctx, t.Key); err == nil && t.Delete {
		err = kept
	} else if kept != nil {
		t.Lacks(kept)
	}
	return err
}

// prepare tries the calls that depend on the kind of store.
func (t Trial) prepare(ctx context.Context, s Store) error {
	switch s := s.(type) {
	case dirStore:
		return s.prepare(t.Key)
	case *s3Bucket:
		if t.List { // as Find does it, so a right for the writer's own prefix is enough
			if _, err := s.ListPage(ctx, t.Key, ""); err != nil {
				return err
			}
		}
		if t.Multipart || t.Unseen {
			return t.writeParts(ctx, s)
		}
	}
	return nil
}

// writeParts tries a multipart upload with a single part of one byte.
func (t Trial) writeParts(ctx context.Context, b *s3Bucket) error {
	err := tryWrite(func(replace bool) error {
		u := b.Upload(ctx, t.Key, t.Options).(*s3Upload)
		defer u.Close()
		_, _ = u.Write([]byte{'\n'}) // it stays in the buffer
		if t.Unseen {
			u.err = b.explain("write", t.Key, u.sendPart())
			return u.err
		}
		if u.err = b.explain("write", t.Key, u.beginParts()); u.err != nil {
			return u.err
		}
		return u.Commit(replace)
	})
	r, _ := errors.AsType[*refusal](err)
	switch {
	case err == nil || (r != nil && r.code == "NoSuchBucket"):
		return err
	case errors.Is(err, fs.ErrNotExist): // this is no refusal: a server may also have lost the upload
		t.Lacks(fmt.Errorf("objects above 8 MiB may fail, because the store responds to a multipart upload with 404: %w", err))
		return nil
	}
	return fmt.Errorf("in a multipart upload: %w", err)
}

// tryWrite calls upload with the condition that the key is free, and without it if the store lacks conditional writes. An
// existing key counts as success: an earlier step or trial can have left the test object.
func tryWrite(upload func(replace bool) error) error {
	err := upload(false)
	if LacksConditions(err) {
		err = upload(true)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

func (t Trial) readBack(ctx context.Context, s Store) error {
	if t.Get {
		if _, err := s.Get(ctx, t.Key); err != nil {
			return err
		}
	}
	if t.Options.KMSKey == "" {
		return nil
	}
	head, err := s.Head(ctx, t.Key)
	if err == nil && !head.KMS {
		return ErrNoKMS
	}
	return err
}
