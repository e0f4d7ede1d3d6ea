// What a new user does in the first minutes, through steppe ui.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { api, button, confirm, follow, image, newPage, open, press, runJob, running, see, steppeUI, until } from './harness.js';

const server = `sh -c 'echo "$GREETING" >/index.html; httpd -h /; trap exit TERM; i=0; while :; do echo tick $i; i=$((i+1)); sleep 0.3; done'`;

function link(page) {
  return page.getByRole('link', { name: 'hello.localhost', exact: true });
}

/** answers opens the application in a new tab until it has the text. */
async function answers(page, text) {
  const [tab] = await Promise.all([page.context().waitForEvent('page'), link(page).click()]);
  await until(`the application says ${text}`, async () => {
    await tab.waitForLoadState();
    const found = (await tab.locator('body').innerText()).includes(text);
    return found || void (await tab.goto('http://hello.localhost/').catch(() => {}));
  });
  await tab.close();
}

/** rolledOut waits until only instances of one version run, and its deployment has ended. */
async function rolledOut(page, version, count) {
  await until(`version ${version} runs`, async () => {
    const [job] = await api('/v1/standing/jobs?job=hello');
    const instances = await running('hello');
    return (
      job.Version === version && !job.Deployment && instances.length === count && instances.every((i) => i.JobVersion === version)
    );
  });
  await page.getByRole('heading', { name: /^Rolling out/ }).waitFor({ state: 'detached' });
}

async function runAnImage() {
  const page = await newPage();
  await page.goto(await steppeUI());
  await see(page, 'Nothing runs yet');
  assert.doesNotMatch(page.url(), /ott=/);
  await follow(page, 'Run something');
  await see(page, 'With or without a Dockerfile');
  await follow(page, 'An image');
  await page.getByLabel('Name', { exact: true }).fill('hello');
  await page.getByLabel('Host name', { exact: true }).fill('hello.localhost');
  await page.getByLabel('Its port in the container').fill('80');
  await page.getByLabel('Environment').fill('GREETING=good-morning');
  await page.getByText('More options').click();
  await page.getByLabel('Command').fill(server);
  await page.getByLabel('Image').fill(image);
  await see(page, '1 to start');
  await press(page, 'Run');
  await page.waitForURL('**/ui/apps/hello@default');
  await see(page, /^1 running/);
  await answers(page, 'good-morning');

  await follow(page, 'Logs');
  const log = page.getByRole('log');
  await see(log, /tick \d+/);
  const newest = Number((await log.innerText()).match(/\d+/g).at(-1));
  await see(log, `tick ${newest + 2}`);

  await follow(page, 'Shell');
  await see(page.getByRole('group', { name: 'Terminal' }), '/ #');
  await page.keyboard.type('echo $GREETING-$((6*7))\n');
  await see(page, 'good-morning-42');
}

async function scaleUpdateAndRollBack() {
  const page = await open('/apps/hello@default/settings');
  const { Source } = await api('/v1/job/hello/submission?version=0');
  await follow(page, 'edit its file');
  const quick = Source.replace(/update \{[^}]*\}/g, '').replace(
    /group "hello" \{/,
    '$&\n update {\n canary = 1\n min_healthy_time = "200ms"\n }\n',
  );
  await page.getByRole('textbox', { name: /^Text of/ }).press('Control+a');
  await page.keyboard.press('Backspace');
  await page.keyboard.insertText(quick.replace('good-morning', 'good-evening'));
  await see(page, '1 canary first');
  await see(page, '+ Env[GREETING] = good-evening');
  await press(page, 'Apply');
  await see(page, 'Rolling out version 1');
  await press(page, 'Promote');
  await rolledOut(page, 1, 1);
  await answers(page, 'good-evening');

  await press(page, 'Scale');
  await page.getByLabel('Instances of hello').fill('2');
  await confirm(page, 'Scale');
  await see(page, /^2 running/);
  await rolledOut(page, 2, 2);

  await follow(page, 'the app hello');
  await follow(page, 'Releases');
  await follow(page, 'Compare versions');
  await press(page.getByRole('listitem').filter({ hasText: 'Version 0' }), 'Roll back');
  await see(page.getByRole('dialog'), '+ Env[GREETING] = good-morning');
  await confirm(page, 'Roll back');
  await until('the first text runs again', async () => (await running('hello')).every((instance) => instance.JobVersion === 3));
  assert.equal((await api('/v1/job/hello')).TaskGroups[0].Count, 2);
  await answers(page, 'good-morning');
}

async function applyARemedy() {
  const page = await open('/');
  await runJob(`job "picky" {
    constraint {
      attribute = "\${meta.rack}"
      value     = "r9"
    }
    group "g" {
      task "t" {
        driver = "docker"
        config {
          image = "${image}"
          args  = ["sh", "-c", "trap exit TERM; sleep 9999 & wait"]
        }
      }
    }
  }`);
  await see(page, 'No node can run its instance');
  await follow(page, 'Find out why');
  await see(page, 'Ruled out by ${meta.rack} = r9');
  await see(page, '2 nodes, such as n');
  await press(page.getByRole('listitem').filter({ hasText: 'Drop constraint' }), 'Review and apply');
  await see(page.getByRole('dialog'), '1 to start');
  assert.equal((await api('/v1/job/picky')).Version, 0);
  await confirm(page, 'Apply');
  await see(page, '1 of 1 placed');
  await see(page, /^1 running/);
}

async function drainANode() {
  const [{ NodeName, NodeID }] = await running('picky');
  const page = await open('/whatif');
  await press(page.getByRole('group', { name: 'n1' }), 'Lose');
  await see(page, 'The cluster has no leader until you act');
  await follow(page, 'Start over');
  await press(page.getByRole('group', { name: NodeName }), 'Drain');
  await see(page.getByRole('group', { name: NodeName === 'n1' ? 'n2' : 'n1' }), '+ picky');

  await follow(page, 'Nodes');
  await follow(page, NodeName);
  const pair = { Namespace: 'default', Name: 'db', Replication: { Primary: NodeName } };
  await page.route('**/v1/databases*', (route) => route.fulfill({ json: [pair] }));
  await page.route('**/v1/database/db/unreplicated*', (route) => route.fulfill({ json: ['the slot feed'] }));
  await press(page, 'Drain');
  await see(page, 'db switches to its replica, and loses the slot feed.');
  await confirm(page, 'Start drain');
  await until('the node is empty', async () => {
    const [node] = await api(`/v1/standing/nodes?node=${NodeID}`);
    return node.Allocs === 0 && !node.Drain;
  });
  await see(page, 'ineligible');
  const moved = await until('its replacement runs', async () => (await running('picky'))[0]);
  assert.notEqual(moved.NodeID, NodeID);
  await button(page, /^Open/).click();
  await until('the node takes work', async () => (await api(`/v1/node/${NodeID}`)).SchedulingEligibility === 'eligible');
}

export function journey() {
  it('runs an image, opens it, follows its logs and has a shell', runAnImage);
  it('updates with a canary, scales and rolls back', scaleUpdateAndRollBack);
  it('tells why a job waits, and applies the remedy', applyARemedy);
  it('predicts the loss of a node, and drains it', drainANode);
}
