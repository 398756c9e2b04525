package backup

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// uploadPartBytes is the size of each part of a multipart upload, which is buffered in memory. S3 allows 10,000 parts per
	// object.
	uploadPartBytes = 16 << 20
	// abortTimeout is how long an interrupted upload may take to remove its parts from the storage.
	abortTimeout = 5 * time.Second
)

// upload stores the content of in under key, as a multipart upload. If the upload fails or ctx ends, upload aborts it, because
// the storage would otherwise keep the parts and charge for them. abortErr is set if the parts remain. beforeComplete is called
// when all parts are stored, and its error fails the upload.
func (b *Bucket) upload(ctx context.Context, key string, in io.Reader, beforeComplete func() error) (abortErr, err error) {
	// The requests that start and abort the upload outlive ctx. A canceled start could leave an upload whose ID is unknown.
	lingering, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(min(abortTimeout, b.stallTimeout), cancel) })()

	id, err := b.core.NewMultipartUpload(lingering, b.bucket, key, minio.PutObjectOptions{ContentType: "application/octet-stream"})
	if err != nil {
		return nil, err
	}
	parts, err := b.uploadParts(ctx, key, id, in)
	if err == nil {
		err = beforeComplete()
	}
	if err == nil {
		_, err = b.core.CompleteMultipartUpload(ctx, b.bucket, key, id, parts, minio.PutObjectOptions{})
		if err == nil {
			return nil, nil
		}
	}
	abortErr = b.core.AbortMultipartUpload(lingering, b.bucket, key, id)
	if abortErr == nil || minio.ToErrorResponse(abortErr).Code == minio.NoSuchUpload {
		return nil, err
	}
	if lingering.Err() != nil {
		abortErr = fmt.Errorf("no response from %s", b.endpoint)
	}
	return fmt.Errorf("cannot abort the incomplete upload of %s, whose parts stay in the bucket until you remove them: %w",
		b.urlOf(key), abortErr), err
}

// uploadParts uploads the content of in as the parts of a multipart upload. Each part has a Content-MD5 header, which buckets
// with Object Lock require. Unlike the newer checksums, it is supported by all S3-compatible storage.
func (b *Bucket) uploadParts(ctx context.Context, key, uploadID string, in io.Reader) (parts []minio.CompletePart, err error) {
	var part bytes.Buffer
	for {
		part.Reset()
		size, err := part.ReadFrom(io.LimitReader(in, uploadPartBytes))
		if err != nil || size == 0 {
			return parts, err
		}
		sum := md5.Sum(part.Bytes())
		options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:])}
		stored, err := b.core.PutObjectPart(ctx, b.bucket, key, uploadID, len(parts)+1, bytes.NewReader(part.Bytes()), size, options)
		if err != nil {
			return nil, err
		}
		parts = append(parts, minio.CompletePart{PartNumber: len(parts) + 1, ETag: stored.ETag})
	}
}
