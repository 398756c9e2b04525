package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	bucketScheme = "s3://"
	// headerPeekBytes is enough to hold the metadata at the start of a backup.
	headerPeekBytes = 8 << 10
)

// IsS3URL reports whether name refers to object storage, as in s3://BUCKET/NAME.
func IsS3URL(name string) bool { return strings.HasPrefix(name, bucketScheme) }

// Bucket stores backups in S3-compatible object storage. It supports one operation at a time.
type Bucket struct {
	ctx          context.Context // canceling this context aborts all operations
	core         minio.Core
	endpoint     string
	bucket       string
	key          string // the object's key; a key that is empty or ends with a slash is the prefix of a series
	stallTimeout time.Duration

	stallTimer    atomic.Pointer[time.Timer] // cancels the current operation if it stalls
	lastDialError atomic.Pointer[error]      // the error of the last connection attempt; nil after a success
}

// OpenBucket parses an s3:// URL and reads the AWS settings from the environment, without connecting. Each operation fails if
// it makes no progress for stallTimeout.
func OpenBucket(ctx context.Context, name string, getenv func(string) (string, bool), stallTimeout time.Duration) (*Bucket, error) {
	b := &Bucket{ctx: ctx, stallTimeout: stallTimeout}
	b.bucket, b.key, _ = strings.Cut(strings.TrimPrefix(name, bucketScheme), "/")
	if b.bucket == "" {
		return nil, fmt.Errorf("invalid S3 URL %s: must be s3://BUCKET/NAME", name)
	}
	env := awsEnvironment(getenv)
	endpoint, options, err := env.clientOptions(stallTimeout)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	b.endpoint = endpoint
	options.Transport = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         b.dial,
		DisableCompression:  true,
		TLSHandshakeTimeout: stallTimeout,
	}
	client, err := minio.New(endpoint, options)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if env.endpoint() != "" {
		pinEndpoint(client, b.bucket, options.Region)
	}
	b.core = minio.Core{Client: client}
	return b, nil
}

// IsSeries reports whether the URL is a prefix that holds a series of backups, like a directory.
func (b *Bucket) IsSeries() bool { return b.key == "" || strings.HasSuffix(b.key, "/") }

// Save uploads a backup, and replaces any object with the same key. If Save fails, the existing object is unchanged. A backup whose
// data the new one does not continue is copied aside first: see [Backup.EarlierFile] and [Backup.EarlierUnchecked].
func (b *Bucket) Save(get Getter) (Backup, error) {
	var aside string
	var unchecked bool
	named := func(context.Context, Backup) string { return b.urlOf(b.key) }
	saved, err := b.put(get, named, func(ctx context.Context, next Backup, head []byte) (err error) {
		aside, err = b.copyEarlierObjectAside(ctx, next, head)
		if errors.Is(err, errReadDenied) {
			unchecked, err = true, nil
		}
		return err
	})
	saved.EarlierFile, saved.EarlierUnchecked = aside, unchecked
	return saved, err
}

// MayExist reports whether the object exists, or the storage does not say.
func (b *Bucket) MayExist() bool {
	err := b.withStallTimeout(func(ctx context.Context) error { return b.stat(ctx, b.key) })
	return minio.ToErrorResponse(err).StatusCode != http.StatusNotFound
}

func (b *Bucket) stat(ctx context.Context, key string) error {
	_, err := b.core.Client.StatObject(ctx, b.bucket, key, minio.StatObjectOptions{})
	return err
}

// Open returns a reader for the backup object.
func (b *Bucket) Open() (io.ReadCloser, error) { return b.open(b.urlOf(b.key)) }

// OpenSeries returns the series of backups under the bucket's prefix, which retains the newest keep backups, or all if keep is 0.
func (b *Bucket) OpenSeries(keep int) *Series { return &Series{store: b, keep: keep} }

// Neighbors returns the series of the objects that have the same prefix as the bucket's object. The Bucket must have no further use.
func (b *Bucket) Neighbors() *Series {
	b.key = b.key[:strings.LastIndex(b.key, "/")+1]
	return b.OpenSeries(0)
}

// Close implements [store].
func (b *Bucket) Close() error { return nil }

func (b *Bucket) urlOf(key string) string  { return bucketScheme + b.bucket + "/" + key }
func (b *Bucket) keyOf(name string) string { return strings.TrimPrefix(name, b.urlOf("")) }

// add implements [store]. Object storage has no lock, and not every provider supports conditional writes. A name therefore has a
// random number, so that two machines which save in the same second choose different names. A backup of `default` alone keeps the
// plain name if that is free.
func (b *Bucket) add(get Getter) (Backup, error) {
	named := func(ctx context.Context, head Backup) string {
		first := 1
		if head.scope() != "" {
			first = 100_000_000 + rand.IntN(900_000_000)
		}
		return b.urlOf(b.key + unusedName(head, first, func(name string) bool { return b.stat(ctx, b.key+name) == nil }))
	}
	return b.put(get, named, func(context.Context, Backup, []byte) error { return nil })
}

// markNewest implements [store]. It does nothing, because object storage records the upload times.
func (b *Bucket) markNewest(string) error { return nil }

// put uploads a backup. named chooses the object's URL, which may depend on the backup's metadata. beforeComplete gets the
// metadata and the first bytes of the backup, just before the object is replaced.
func (b *Bucket) put(
	get Getter, named func(context.Context, Backup) string, beforeComplete func(context.Context, Backup, []byte) error,
) (saved Backup, err error) {
	r, w := io.Pipe()
	got := make(chan error, 1)
	go func() {
		var err error
		saved, err = get(w)
		got <- err
		if err != nil {
			err = &sourceError{err}
		}
		_ = w.CloseWithError(err)
	}()
	var name string
	var abortErr error
	err = b.withStallTimeout(func(ctx context.Context) error {
		in := bufio.NewReaderSize(&uploadSourceReader{r, b}, headerPeekBytes)
		head, _ := in.Peek(headerPeekBytes) // a Peek error recurs on the next read
		head = bytes.Clone(head)
		info, err := readBackupHeader(b.endpoint, bytes.NewReader(head))
		if err == nil {
			name = named(ctx, info)
			abortErr, err = b.upload(ctx, b.keyOf(name), in, func() error { return beforeComplete(ctx, info, head) })
		}
		return err
	})
	_ = r.CloseWithError(errors.New("cannot store the backup"))
	if failed := <-got; failed != nil && (err == nil || errors.As(err, new(*sourceError)) || name == "") {
		return Backup{}, errors.Join(failed, abortErr)
	}
	if err != nil {
		return Backup{}, errors.Join(&writeError{cmp.Or(name, b.urlOf(b.key)), err}, abortErr)
	}
	saved.File = name
	return saved, nil
}

// sourceError marks an error that came from producing the backup, not from uploading it.
type sourceError struct{ error }

// names implements [store].
func (b *Bucket) names() (names []string, err error) {
	files, err := b.files()
	for _, f := range files {
		if _, ok := parseName(strings.TrimPrefix(f.name, b.urlOf(b.key))); ok {
			names = append(names, f.name)
		}
	}
	return names, err
}

// files implements [store]. It sorts the objects by the upload times that the storage reports.
func (b *Bucket) files() (files []storedFile, err error) {
	var list []minio.ObjectInfo
	err = b.withStallTimeout(func(ctx context.Context) error {
		for o := range b.core.Client.ListObjectsIter(ctx, b.bucket, minio.ListObjectsOptions{Prefix: b.key}) {
			if o.Err != nil {
				return o.Err
			}
			if !strings.HasSuffix(o.Key, "/") {
				list = append(list, o)
			}
		}
		return nil
	})
	slices.SortFunc(list, func(x, y minio.ObjectInfo) int {
		return cmp.Or(x.LastModified.Compare(y.LastModified), strings.Compare(x.Key, y.Key))
	})
	for _, o := range list {
		files = append(files, storedFile{name: b.urlOf(o.Key), bytes: o.Size})
	}
	if err != nil {
		err = fmt.Errorf("list %s: %w", b.urlOf(b.key), err)
	}
	return files, err
}

func (b *Bucket) remove(name string) error {
	err := b.withStallTimeout(func(ctx context.Context) error {
		return b.core.Client.RemoveObject(ctx, b.bucket, b.keyOf(name), minio.RemoveObjectOptions{})
	})
	if err != nil {
		return fmt.Errorf("delete %s: %w", name, err)
	}
	return nil
}

func (b *Bucket) open(name string) (io.ReadCloser, error) { return b.openAt(name, 0) }

func (b *Bucket) openAt(name string, offset int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	if offset > 0 {
		_ = options.SetRange(offset, 0) // an open-ended range is always valid
	}
	ctx, end := b.beginOperation()
	body, _, _, err := b.core.GetObject(ctx, b.bucket, b.keyOf(name), options)
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		err = missingObjectError{err}
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, end(err))
	}
	return &objectReader{body, end}, nil
}

// missingObjectError is the storage's error for an object that does not exist. It matches [fs.ErrNotExist].
type missingObjectError struct{ error }

func (missingObjectError) Is(target error) bool { return target == fs.ErrNotExist }

// objectReader reads an object, and ends the bucket's operation on an error or Close.
type objectReader struct {
	io.ReadCloser
	end func(error) error
}

func (o *objectReader) Read(p []byte) (int, error) {
	n, err := o.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = o.end(err)
	}
	return n, err
}

func (o *objectReader) Close() error {
	err := o.ReadCloser.Close()
	_ = o.end(nil)
	return err
}

func (b *Bucket) withStallTimeout(f func(ctx context.Context) error) error {
	ctx, end := b.beginOperation()
	return end(f(ctx))
}

// errStalled cancels an operation that makes no progress.
var errStalled = errors.New("no progress")

// beginOperation starts the stall timer for an operation. The caller must call end, which stops the timer and replaces the error
// with its underlying cause.
func (b *Bucket) beginOperation() (ctx context.Context, end func(error) error) {
	ctx, cancel := context.WithCancelCause(b.ctx)
	timer := time.AfterFunc(b.stallTimeout, func() { cancel(errStalled) })
	b.stallTimer.Store(timer)
	b.lastDialError.Store(nil)
	return ctx, func(err error) error {
		timer.Stop()
		cause := context.Cause(ctx)
		cancel(nil)
		switch failure := b.lastDialError.Load(); {
		case err == nil || errors.As(err, new(*sourceError)):
		case cause != nil && !errors.Is(cause, errStalled):
			return cause // the caller canceled the operation
		case failure != nil:
			return fmt.Errorf("cannot reach %s: %w", b.endpoint, *failure)
		case cause != nil:
			return fmt.Errorf("no response from %s for %v", b.endpoint, b.stallTimeout)
		}
		return err
	}
}

// resetStallTimer records that the current operation has made progress.
func (b *Bucket) resetStallTimer() {
	if timer := b.stallTimer.Load(); timer != nil {
		timer.Reset(b.stallTimeout)
	}
}

func (b *Bucket) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		b.lastDialError.Store(&err)
		return nil, err
	}
	b.lastDialError.Store(nil)
	return &bucketConn{conn, b}, nil
}

// bucketConn resets the bucket's stall timer on every successful read or write.
type bucketConn struct {
	net.Conn
	b *Bucket
}

func (c *bucketConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.b.resetStallTimer()
	}
	return n, err
}

func (c *bucketConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if n > 0 {
		c.b.resetStallTimer()
	}
	return n, err
}

// uploadSourceReader reads the backup that is being uploaded, and pauses the stall timer during each read.
type uploadSourceReader struct {
	io.Reader
	b *Bucket
}

// Read pauses the stall timer, because the cluster has its own timeouts and may wait for one cell after another.
func (p *uploadSourceReader) Read(buf []byte) (int, error) {
	p.b.stallTimer.Load().Stop()
	defer p.b.resetStallTimer()
	return p.Reader.Read(buf)
}

var _ store = (*Bucket)(nil)
