package bucket

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// maxKMSKeyBytes is the longest ARN of a key.
const maxKMSKeyBytes = 2048

// CheckEncryption validates Config.Encryption and Config.KMSKey.
func CheckEncryption(algorithm, kmsKey string) error {
	usesKMS := algorithm == "aws:kms" || algorithm == "aws:kms:dsse"
	switch {
	case !usesKMS && algorithm != "" && algorithm != "AES256":
		return fmt.Errorf("the encryption is %.40q, want AES256, aws:kms or aws:kms:dsse", algorithm)
	case !usesKMS && kmsKey != "":
		return errors.New("a KMS key needs the encryption aws:kms or aws:kms:dsse")
	case len(kmsKey) > maxKMSKeyBytes || strings.ContainsFunc(kmsKey, func(r rune) bool { return r <= ' ' || r > '~' }):
		return errors.New("a KMS key is an ID, an alias or an ARN, without spaces")
	}
	return nil
}

// serverSide replaces the library's implementations, which lack aws:kms:dsse.
type serverSide struct{ algorithm, kmsKey string }

func (s serverSide) Type() encrypt.Type {
	if s.algorithm == "AES256" {
		return encrypt.S3
	}
	return encrypt.KMS
}

func (s serverSide) Marshal(header http.Header) {
	header.Set(encrypt.SseGenericHeader, s.algorithm)
	if s.kmsKey != "" {
		header.Set(encrypt.SseKmsKeyID, s.kmsKey)
	}
}

// encryption is for the request that writes an object or begins an upload. Amazon S3 refuses it in any other.
func (c Config) encryption() encrypt.ServerSide {
	if c.Encryption == "" {
		return nil
	}
	return serverSide{c.Encryption, c.KMSKey}
}
