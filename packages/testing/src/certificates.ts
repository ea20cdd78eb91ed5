// eslint-disable-next-line no-restricted-imports -- keys of certificates, which no runtime provides
import { webcrypto } from 'node:crypto';
// @peculiar/x509 does not load without it.
import 'reflect-metadata';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type JsonGeneralName,
  PemConverter,
  SubjectAlternativeNameExtension,
  type X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const VALID = { notBefore: new Date('2020-01-01T00:00:00Z'), notAfter: new Date('2120-01-01T00:00:00Z') };

/** A certificate and its key, as PEM. */
export interface Identity {
  readonly cert: string;
  readonly key: string;
}

/** A certificate authority for one test. */
export class Authority {
  readonly #certificate: X509Certificate;
  readonly #keys: webcrypto.CryptoKeyPair;
  #serial = 1;

  private constructor(certificate: X509Certificate, keys: webcrypto.CryptoKeyPair) {
    this.#certificate = certificate;
    this.#keys = keys;
  }

  /** A root, or with an `issuer` an intermediate authority. */
  static async create(
    name: string,
    { issuer, notAfter = VALID.notAfter }: { issuer?: Authority; notAfter?: Date } = {},
  ): Promise<Authority> {
    const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
    const certificate = await X509CertificateGenerator.create(
      {
        serialNumber: '01',
        subject: `CN=${name}`,
        issuer: issuer === undefined ? `CN=${name}` : issuer.#certificate.subject,
        ...VALID,
        notAfter,
        signingAlgorithm: ALGORITHM,
        publicKey: keys.publicKey,
        signingKey: (issuer === undefined ? keys : issuer.#keys).privateKey,
        extensions: [new BasicConstraintsExtension(true, undefined, true)],
      },
      webcrypto,
    );
    return new Authority(certificate, keys);
  }

  /** The authority's own certificate, as PEM. */
  get pem(): string {
    return this.#certificate.toString('pem');
  }

  /** A certificate for the given alternative names. */
  issue(...names: JsonGeneralName[]): Promise<Identity> {
    return this.#issue(names, VALID);
  }

  /** A certificate that was valid once. */
  issueExpired(...names: JsonGeneralName[]): Promise<Identity> {
    return this.#issue(names, { ...VALID, notAfter: new Date('2021-01-01T00:00:00Z') });
  }

  /** A certificate that only a server may show. */
  issueForServer(...names: JsonGeneralName[]): Promise<Identity> {
    return this.#issue(names, VALID, [new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth])]);
  }

  async #issue(
    names: JsonGeneralName[],
    valid: typeof VALID,
    uses: ExtendedKeyUsageExtension[] = [],
  ): Promise<Identity> {
    const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify']);
    this.#serial++;
    const certificate = await X509CertificateGenerator.create(
      {
        serialNumber: this.#serial.toString(16).padStart(2, '0'),
        subject: 'CN=node',
        issuer: this.#certificate.subject,
        ...valid,
        signingAlgorithm: ALGORITHM,
        publicKey: keys.publicKey,
        signingKey: this.#keys.privateKey,
        extensions: names.length > 0 ? [new SubjectAlternativeNameExtension(names), ...uses] : uses,
      },
      webcrypto,
    );
    const key = await webcrypto.subtle.exportKey('pkcs8', keys.privateKey);
    return { cert: certificate.toString('pem'), key: PemConverter.encode(key, 'PRIVATE KEY') };
  }
}
