// Who may do what: a token that only reads, single sign-on, and the port of steppe ui.
import assert from 'node:assert/strict';
import { generateKeyPairSync, sign } from 'node:crypto';
import { it } from 'node:test';
import { agent, api, follow, listen, newPage, open, press, runJob, see, settled, steppeUI, until } from './harness.js';
import { allViews, visit } from './views.js';

const readOnly = `
namespace "*" {
  policy       = "read"
  capabilities = ["read-logs"]
  variables {
    path "*" { capabilities = ["read"] }
  }
}
node { policy = "read" }
operator { policy = "read" }
quota { policy = "read" }
plugin { policy = "read" }`;

async function offersNoWrite() {
  await api('/v1/acl/policy/reader', { Name: 'reader', Rules: readOnly });
  const { SecretID } = await api('/v1/acl/token', { Name: 'reader', Type: 'client', Policies: ['reader'] });
  // A job that waits, and a canary, have buttons of their own.
  const { Source } = await api('/v1/job/hello/submission?version=1');
  await runJob(Source.replace('good-evening', 'good-night'));
  await runJob(
    Source.replaceAll('hello', 'waits').replace('group "waits" {', '$&\n constraint {\n attribute = "a"\n value = "b"\n }\n'),
  );
  await until('the canary waits', async () => (await api('/v1/standing/jobs?job=hello'))[0].Deployment?.AwaitsPromotion);

  const page = await open('/jobs/hello@default', SecretID);
  await see(page, 'Rolling out version');
  const writes = page.locator(
    '[data-write], main a[href^="/ui/run"], main a[href$="/terminal"], main a[href*="/shell"], main a[href="/ui/join"]',
  );
  for (const path of [...(await allViews()), '/jobs/waits@default/why']) {
    await visit(page, path);
    assert.deepEqual(await writes.allTextContents(), [], path);
    assert.equal(await page.locator('.xterm, .cm-editor').count(), 0, path);
  }
  await see(page, 'Drop constraint');
  await visit(page, '/backups');
  await follow(page, 'shop_orders');
  await page.getByRole('table', { name: 'Backups of the volume' }).waitFor();
}

/** provider is an OIDC provider that logs everybody in at once. The code that it hands out is the nonce. */
function provider() {
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  return listen(async (request, response) => {
    const issuer = `http://${request.headers.host}`;
    const { pathname, searchParams } = new URL(request.url, issuer);
    if (pathname === '/auth') {
      const back = new URLSearchParams({ code: searchParams.get('nonce'), state: searchParams.get('state') });
      response.writeHead(302, { Location: `${searchParams.get('redirect_uri')}?${back}` }).end();
      return;
    }
    const form = new URLSearchParams(Buffer.concat(await request.toArray()).toString());
    const now = Math.floor(Date.now() / 1000);
    const claims = { iss: issuer, aud: 'steppe', sub: 'user', iat: now, exp: now + 600, nonce: form.get('code') };
    const unsigned = `${encode({ alg: 'RS256' })}.${encode(claims)}`;
    const answers = {
      '/keys': { keys: [publicKey.export({ format: 'jwk' })] },
      '/token': {
        access_token: 'a',
        id_token: `${unsigned}.${sign('sha256', Buffer.from(unsigned), privateKey).toString('base64url')}`,
      },
    };
    const discovery = {
      issuer,
      jwks_uri: `${issuer}/keys`,
      authorization_endpoint: `${issuer}/auth`,
      token_endpoint: `${issuer}/token`,
    };
    response.writeHead(200, { 'Content-Type': 'application/json' }).end(JSON.stringify(answers[pathname] ?? discovery));
  });
}

async function singleSignOn() {
  const Config = {
    OIDCDiscoveryURL: await provider(),
    OIDCClientID: 'steppe',
    OIDCClientSecret: 'hush',
    OIDCDisableUserInfo: true,
    AllowedRedirectURIs: [`${agent}/ui/settings/tokens`],
  };
  await api('/v1/acl/auth-method', { Name: 'sso', Type: 'OIDC', TokenLocality: 'local', MaxTokenTTL: '1h', Config });
  await api('/v1/acl/binding-rule', { AuthMethod: 'sso', BindType: 'policy', BindName: 'reader' });
  const page = await newPage();
  await page.goto(`${agent}/ui/jobs?q=picky`);
  await press(page, 'Log in with sso');
  await see(page, '(OIDC-sso)');
  await see(page, '1 job');
  assert.equal(page.url(), `${agent}/ui/jobs?q=picky`);
}

async function portIsPrivate() {
  const address = await steppeUI();
  const { origin } = new URL(address);
  const owner = await newPage();
  await owner.goto(address);
  await see(owner, 'Recently changed');
  assert.ok(!(await owner.evaluate(() => JSON.stringify(localStorage))).includes(process.env.STEPPE_TOKEN));

  // Another page in the same browser
  const other = await owner.context().newPage();
  await other.goto(await listen((_, response) => response.end('<title>other</title>')));
  const attempt = other.waitForResponse(`${origin}/v1/job/picky/scale`).then(
    (response) => response.status(),
    () => 403,
  );
  await other.evaluate(async (url) => {
    const body = JSON.stringify({ Target: { Group: 'g' }, Count: 0 });
    await fetch(url, { method: 'POST', mode: 'no-cors', credentials: 'include', body }).catch(() => {});
  }, `${origin}/v1/job/picky/scale`);
  assert.equal(await attempt, 403);

  // Somebody who has read the address in the list of processes
  const second = await newPage();
  await second.goto(address);
  await settled(second);
  await see(second, 'steppe ui');
  assert.equal(await second.getByRole('heading', { level: 1 }).innerText(), 'Log in');
  assert.equal((await fetch(`${origin}/v1/jobs`)).status, 403);
  assert.equal((await api('/v1/job/picky')).TaskGroups[0].Count, 1);
}

export function access() {
  it('offers no write to a token that only reads', offersNoWrite);
  it('logs in with OIDC, and returns to the view that was asked for', singleSignOn);
  it('lets nobody else use the port of steppe ui', portIsPrivate);
}
