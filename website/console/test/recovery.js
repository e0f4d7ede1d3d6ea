// The page says when it is not current, and recovers by itself.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { api, ask, follow, logIn, newPage, open, see, steppeUI, until } from './harness.js';

async function agentRestarts() {
  const direct = await open('/jobs');
  const proxied = await newPage();
  await proxied.goto(await steppeUI());
  await follow(proxied, 'Apps');
  await see(direct, 'picky');
  await see(proxied, 'picky');

  await ask('stop');
  for (const page of [direct, proxied]) {
    await see(page.getByRole('alert'), 'Not connected: what you see is from');
    await see(page, 'Offline');
    await see(page.locator('.outdated'), 'picky');
  }
  await ask('start');
  await until('the agent takes a write', () => api('/v1/job/picky?purge=true', undefined, 'DELETE').catch(() => false));
  for (const page of [direct, proxied]) {
    await page.getByText('Not connected').waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'picky', exact: true }).waitFor({ state: 'detached' });
    await see(page, 'Live');
  }
}

async function leaderIsLost() {
  const page = await open('/jobs');
  await see(page, 'hello');
  await page.route('**/v1/status/leader*', (route) => route.fulfill({ status: 500, body: 'No cluster leader' }));
  await see(page.getByRole('alert'), 'No leader: what you see is from');
  await see(page, 'Offline');
  await page.unrouteAll();
  await page.getByText('No leader').waitFor({ state: 'detached' });
}

async function tokenEnds(end, ExpirationTTL) {
  const page = await open('/jobs?q=hello');
  await see(page, 'hello.localhost');
  const token = await api('/v1/acl/token', { Name: 'brief', Type: 'client', Policies: ['reader'], ExpirationTTL });
  // Typing it in could take longer than it lives.
  await page.evaluate((secret) => localStorage.setItem('steppe.token', secret), token.SecretID);
  await page.evaluate(() => dispatchEvent(new StorageEvent('storage', { key: 'steppe.token' })));
  await end(page, token);
  await see(page.getByRole('alert'), /expired/);
  assert.equal(await page.getByText('hello.localhost').count(), 0);
  await logIn(page, process.env.STEPPE_TOKEN);
  await see(page, 'hello.localhost');
  assert.match(page.url(), /\/ui\/jobs\?q=hello$/);
}

async function remove(page, token) {
  await see(page, 'Logged in as brief');
  await api(`/v1/acl/token/${token.AccessorID}`, undefined, 'DELETE');
}

export function recovery() {
  it('says that the agent is away, and catches up when it is back', agentRestarts);
  it('says so when the agent reports no leader', leaderIsLost);
  it('asks for a new login when the token expires', () => tokenEnds(() => {}, '3s'));
  it('asks for a new login when the token is deleted', () => tokenEnds(remove));
}
