/** The address of a server of the tests for another account. */
export function withLogin(url: string, username: string, password: string): string {
  const own = Object.assign(new URL(url), { username, password });
  // Without TLS, MySQL 8.4 takes a password only under its public key, which mysql2 does not fetch by default.
  if (own.protocol === 'mysql:') own.searchParams.set('allowPublicKeyRetrieval', 'true');
  return own.href;
}
