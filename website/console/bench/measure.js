// measure.js AGENT prints the milliseconds from the navigation until the console's first page shows its data, with a cold
// cache. BenchmarkApps starts it, with a token in STEPPE_TOKEN.
import { execFileSync } from 'node:child_process';
import { chromium } from 'playwright-core';

const [agent] = process.argv.slice(2);
const executablePath = execFileSync('sh', ['-c', 'command -v "${CHROMIUM:-chromium-headless-shell}"'], {
  encoding: 'utf8',
}).trim();
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu'] });

/** prepare runs in the page before its scripts. */
function prepare(token) {
  localStorage.setItem('steppe.token', token);
  // A message that is posted from an animation frame arrives when that frame has been painted.
  window.painted = () =>
    new Promise((resolve) => {
      const { port1, port2 } = new MessageChannel();
      port1.onmessage = () => resolve(performance.now());
      requestAnimationFrame(() => port2.postMessage(null));
    });
  window.shown = new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (document.querySelector('main tbody td') && !document.querySelector('main [aria-busy=true]')) {
        observer.disconnect();
        resolve(window.painted());
      }
    });
    observer.observe(document, { childList: true, subtree: true });
  });
}

async function timeFirstPage() {
  const page = await browser.newPage({ viewport: { width: 1440, height: 900 }, ignoreHTTPSErrors: true });
  await page.addInitScript(prepare, process.env.STEPPE_TOKEN);
  await page.goto(`${agent}/ui/`, { waitUntil: 'commit' });
  const shown = await page.waitForFunction(() => window.shown);
  return shown.jsonValue();
}

try {
  await timeFirstPage(); // a browser that has just started is slower than one in use
  console.log(await timeFirstPage());
} finally {
  await browser.close();
}
