// Every view loads, fits its window and passes axe-core.
import assert from 'node:assert/strict';
import { mkdirSync } from 'node:fs';
import { it } from 'node:test';
import axe from 'axe-core';
import { api, open, running, settled } from './harness.js';

const directory = process.env.SCREENSHOTS;
const looks = {
  light: { colorScheme: 'light' },
  dark: { colorScheme: 'dark' },
  phone: { viewport: { width: 390, height: 844 } },
};

export async function allViews() {
  const [instance] = await running('hello');
  const [volume] = await api('/v1/volumes?type=host&namespace=team');
  const [run] = await api('/v1/backup/runs');
  const tabs = (path, ...names) => [path, ...names.map((name) => `${path}/${name}`)];
  return [
    ...['/', '/alerts', '/apps', '/jobs', '/run', '/run?edit=hello', '/jobs/greet@default', '/allocations'],
    ...tabs('/jobs/hello@default', 'logs', 'timeline', 'why', 'versions', 'definition'),
    ...tabs('/apps/shop@team', 'variables'),
    ...tabs('/apps/mine@default', 'logs', 'releases', 'variables', 'domains', 'data', 'previews', 'forks', 'settings'),
    '/jobs/mine@default',
    ...tabs('/apps/blog@default', 'releases', 'data', 'cron'),
    ...tabs(`/allocations/${instance.ID}`, 'files', 'terminal'),
    ...['/routes', '/services', '/services/api@team', '/storage', '/variables', '/variables/var/shop%2Fdb@default'],
    ...['/objects', '/objects/Deployment.apps/site@default', '/objects/Secret/key@default', '/jobs/site@default'],
    ...['/clients', `/clients/${instance.NodeID}`, '/join', '/servers', '/network', '/images', `/whatif?lose=${instance.NodeID}`],
    ...[`/storage/volumes/dynamic/${volume.ID}@team`, '/backups', `/backups?run=${run.ID}`],
    ...[
      '/timeline',
      `/timeline?app=hello&at=${new Date().toISOString()}`,
      `/clients/${instance.NodeID}/timeline`,
      '/audit?action=job',
    ],
    ...['/namespaces', '/quotas', '/setup', '/tokens', '/trash', '/builds', '/operations', '/run?from=image'],
  ];
}

const forms = [
  '/apps/mine@default/settings?do=edit',
  '/apps/blog@default/variables?do=secret',
  '/routes?do=domain',
  '/tokens?do=teammate',
  '/apps/blog@default/releases?do=rollback',
  '/images?do=registry',
  '/backups?do=backups',
  '/apps/mine@default/data?do=restore',
  '/apps/mine@default?do=delete',
];

/** visit goes to a view as a link would, which is quicker than loading the page again. */
export async function visit(page, path) {
  await page.evaluate((address) => {
    history.pushState(null, '', address);
    dispatchEvent(new PopStateEvent('popstate'));
  }, `/ui${path}`);
  await settled(page);
}

/** assertPlainWords fails if a view uses a word of the scheduler. On the way to and through an app's page, users need none. */
export async function assertPlainWords(page) {
  const text = await page.locator('main').textContent(); // also what is folded
  const [found] = /.{0,60}(\b(digest|project|group|alloc(ation)?|eval(uation)?)s?\b|sha256).{0,60}/is.exec(text) ?? [];
  assert.ok(!found, `${page.url()} says: ${found}`);
}

async function check(look) {
  await api('/v1/var/shop/db', { Items: { password: 'correct-horse' } });
  const page = await open('/', undefined, looks[look]);
  await page.evaluate(axe.source);
  const findings = [];
  for (const [i, path] of [...(await allViews()), ...forms].entries()) {
    await visit(page, path);
    if (forms.includes(path)) {
      await page.getByRole('dialog').waitFor();
      await settled(page);
    }
    const text = await page.locator('main').innerText();
    assert.doesNotMatch(text, /Could not (load|find|draw)|could not draw|No such page|correct-horse/, path);
    assert.doesNotMatch(
      text,
      /\w\[\d+\]|steppe\/(sets|projects)\/|\b0\.\d+ MHz|localhost\S+@sha256|\.anonymous_/,
      `${path} shows an internal name`,
    );
    if (/^\/(apps|run$|$)/.test(path)) {
      await assertPlainWords(page).catch((error) => findings.push(error.message));
    }
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) {
      findings.push(`${path} is wider than the window`);
    }
    // The frame is the same in every view.
    const { violations } = await page.evaluate(
      (part) => window.axe.run(part, { resultTypes: ['violations'] }),
      i === 0 ? 'html' : 'main',
    );
    const serious = violations.filter(({ impact }) => impact === 'serious' || impact === 'critical');
    findings.push(...serious.map(({ id, nodes }) => `${path}: ${id} at ${nodes[0].html}`));
    if (directory) {
      mkdirSync(directory, { recursive: true });
      await page.screenshot({
        path: `${directory}/${look}${path.replace(/[0-9a-f-]{36}|(?<=run=).*/, 'id').replace(/\W+/g, '-')}.png`,
        fullPage: true,
      });
    }
  }
  assert.deepEqual(findings, []);
}

export function views() {
  for (const look of directory ? Object.keys(looks) : ['light']) {
    it(`has no view that fails, overflows or troubles axe-core: ${look}`, () => check(look));
  }
}
