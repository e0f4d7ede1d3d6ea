// The browser, the command line and the API of the cluster under test.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, get } from 'node:http';
import { connect, createServer as createTCPServer } from 'node:net';
import { createInterface } from 'node:readline';
import { pipeline } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { chromium } from 'playwright-core';

export const agent = process.env.STEPPE_ADDR;
export const image = 'localhost/shell:1';
// Other tests keep the machine busy.
const patience = Number(process.env.PATIENCE ?? 90_000);

/** relay is a SOCKS proxy by which the browser, which has a network of its own, reaches this machine's loopback address. */
function relay(client) {
  client.on('error', () => client.destroy());
  client.once('data', () => {
    client.write(Buffer.of(5, 0));
    client.once('data', (request) => {
      const server = connect(request.readUInt16BE(request.length - 2), '127.0.0.1');
      client.write(Buffer.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0));
      pipeline(client, server, client, () => server.destroy());
    });
  });
}

async function launch() {
  const { hostname } = new URL(agent);
  const proxy = createTCPServer(relay).listen(0, hostname).unref();
  await once(proxy, 'listening');
  const args = [
    '--disable-gpu',
    `--proxy-server=socks5://${hostname}:${proxy.address().port}`,
    `--proxy-bypass-list=<-loopback>;${hostname}`,
  ];
  return chromium.launch({ executablePath: process.env.CHROMIUM, args, timeout: patience });
}

const browser = await launch();
const children = [];
const contexts = [];
let faults = [];

export async function api(path, body, method = body ? 'PUT' : 'GET') {
  const response = await fetch(agent + path, {
    method,
    headers: { 'X-Nomad-Token': process.env.STEPPE_TOKEN },
    body: body && JSON.stringify(body),
  });
  const text = await response.text();
  assert.ok(response.ok, `${path}: ${text}`);
  return text && JSON.parse(text);
}

export async function runJob(hcl) {
  const result = await api('/v1/apply', { Files: [{ Name: 'job.hcl', Content: hcl }] });
  assert.ok(result.Applied, JSON.stringify(result.Problems));
}

/** until waits for a value that is true, and returns it. */
export async function until(what, check) {
  for (const deadline = Date.now() + patience; Date.now() < deadline; await sleep(100)) {
    const value = await check();
    if (value) {
      return value;
    }
  }
  assert.fail(`gave up waiting until ${what}`);
}

export async function running(job) {
  const all = await api(`/v1/standing/allocations?job=${encodeURIComponent(job)}`);
  return all.filter((instance) => instance.ClientStatus === 'running' && instance.DesiredStatus === 'run');
}

/** request asks the ingress of this machine for the first page of a host. */
export async function request(host, auth) {
  const [response] = await once(get('http://127.0.0.1/', { headers: { host }, auth }), 'response');
  return { statusCode: response.statusCode, headers: response.headers, body: Buffer.concat(await response.toArray()).toString() };
}

export const serves = (host, text) => until(`${host} says ${text}`, async () => (await request(host)).body === `${text}\n`);

/** listen starts a server on this machine, and returns its address. */
export async function listen(handler) {
  const server = createServer(handler).listen(0, '127.0.0.1').unref();
  await once(server, 'listening');
  return `http://127.0.0.1:${server.address().port}`;
}

/** ask has TestConsole stop or start the agent. */
export async function ask(verb) {
  console.log(`please ${verb} the agent`);
  await once(process.stdin.resume(), 'data');
  process.stdin.pause();
}

/** steppeUI starts steppe ui, and returns the address that it prints. */
export async function steppeUI() {
  const child = spawn(process.env.STEPPE, ['ui', '-show-url'], { stdio: ['pipe', 'pipe', 'inherit'] });
  children.push(child);
  const [address] = await once(createInterface(child.stdout), 'line');
  return address;
}

/** newPage opens a browser without a login. Its test fails if the console throws, breaks its policy or asks another host. */
export async function newPage(options = {}) {
  const context = await browser.newContext({ viewport: { width: 1360, height: 860 }, reducedMotion: 'reduce', ...options });
  contexts.push(context);
  context.setDefaultTimeout(patience);
  const page = await context.newPage();
  page.on('pageerror', (error) => faults.push(`${page.url()}: ${error.stack}`));
  page.on('dialog', (dialog) =>
    dialog.type() === 'beforeunload' ? dialog.accept() : faults.push(`a dialog opened: ${dialog.message()}`),
  );
  page.on('console', (message) => {
    if (/Content Security Policy|Trusted ?(HTML|Type|Script)/.test(message.text())) {
      faults.push(`${page.url()}: ${message.text()}`);
    }
  });
  page.on('request', (request) => {
    if (
      !request.isNavigationRequest() &&
      page.url().includes('/ui/') &&
      new URL(request.url()).origin !== new URL(page.url()).origin
    ) {
      faults.push(`${page.url()} asked for ${request.url()}`);
    }
  });
  return page;
}

export async function logIn(page, token) {
  await page.getByLabel('Token').fill(token);
  await press(page, 'Log in');
  await page.getByText('Live', { exact: true }).waitFor({ state: 'attached' });
}

/** open logs in at the agent's own port, and shows a view. */
export async function open(path, token = process.env.STEPPE_TOKEN, options = {}) {
  const page = await newPage(options);
  await page.goto(`${agent}/ui${path}`);
  await logIn(page, token);
  return page;
}

export const button = (within, name) => within.getByRole('button', { name, exact: true });
export const press = (within, name) => button(within, name).first().click();
export const follow = (within, name) => within.getByRole('link', { name, exact: true }).first().click();
export const see = (within, text) => within.getByText(text).filter({ visible: true }).first().waitFor();
export const isLive = (page, number) => see(page, `Release v${number},`);

/** confirm presses a button of the open dialog, and waits until that has closed. */
export async function confirm(page, name) {
  await press(page.getByRole('dialog'), name);
  await page.getByRole('dialog').waitFor({ state: 'detached' });
}

/** fill types into the fields with these labels. */
export async function fill(within, values) {
  for (const [label, value] of Object.entries(values)) {
    await within.getByLabel(label, { exact: true }).fill(value);
  }
}

/** submit fills in the open dialog, and confirms it. */
export async function submit(page, name, values) {
  await fill(page.getByRole('dialog'), values);
  await confirm(page, name);
}

/** find chooses a match of Ctrl-K. */
export async function find(page, words, match) {
  await page.keyboard.press('Control+k');
  await fill(page, { 'Name or action': words });
  await page.getByRole('option', { name: match }).first().click();
}

/** settled waits until a view has loaded all of its parts. */
export async function settled(page) {
  await page.getByRole('heading', { level: 1 }).waitFor();
  await page.waitForFunction(() => document.querySelector('[aria-busy=true]') === null);
}

export async function closePages(t) {
  const found = faults;
  faults = [];
  for (const context of contexts.splice(0)) {
    for (const page of t.passed === false ? context.pages() : []) {
      console.log(`${page.url()} showed:\n${await page.locator('main').innerText()}`);
    }
    await context.close();
  }
  assert.deepEqual(found, []);
}

export async function closeAll() {
  children.forEach((child) => child.kill());
  process.stdin.destroy();
  await browser.close();
}
