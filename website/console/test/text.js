// What users write stays text.
import assert from 'node:assert/strict';
import { it } from 'node:test';
import { agent, api, follow, image, open, runJob, running, see, settled, until } from './harness.js';

const markup = '<img/src=x/onerror=alert(1)><b>';
const id = `${markup}?a=%41#&"`;

async function markupStaysText() {
  const printed = String.raw`printf '%s\\033]0;title\\007\\033]8;;http://other.test/\\033\\\\end\\n' '${markup}'`;
  await runJob(`job ${JSON.stringify(id)} {
    meta { note = "${markup}" }
    group "g" {
      task "t" {
        driver = "docker"
        config {
          image = "${image}"
          args  = ["sh", "-c", "${printed}; trap exit TERM; sleep 9999 & wait"]
        }
      }
    }
  }`);
  const [instance] = await until('it runs', async () => (await running(id)).length > 0 && running(id));
  await api(`/v1/client/metadata?node_id=${instance.NodeID}`, { Meta: { note: markup } });

  const page = await open('/apps');
  async function isText(within = page) {
    await see(within, markup);
    await settled(page);
    assert.equal(await page.locator('main img, main b:not(:empty), a[href*="other.test"]').count(), 0, page.url());
  }
  await isText();
  await follow(page, id);
  await isText(page.getByRole('list', { name: 'Processes' }));
  await follow(page, 'Details');
  await isText(page.getByRole('definition'));
  assert.equal(await page.title(), `${id} · Steppe`);
  await page.reload();
  for (const tab of ['Why', 'Definition', 'Timeline', 'Logs']) {
    await follow(page.getByRole('main'), tab);
    await isText();
  }
  await isText(page.getByRole('log'));
  for (const path of [
    `/allocations/${instance.ID}`,
    `/clients/${instance.NodeID}`,
    '/whatif',
    '/timeline',
    '/audit',
    `/jobs/${encodeURIComponent(markup)}`,
  ]) {
    await page.goto(`${agent}/ui${path}`);
    await isText();
  }
}

export function text() {
  it('keeps markup and escape sequences in names, metadata and logs as text', markupStaysText);
}
