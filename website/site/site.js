// The settings of docsify, and what the manual adds to it.
import { attachSearch } from "./search.js";

const repository = "https://github.com/steppe-project/steppe/blob/main/";
const missing = "# No such page\n\nSearch the manual, or start at the [overview](/README.md).";

// An agent redirects /docs/NAME#HEADING to /docs/?page=NAME#HEADING.
const page = new URLSearchParams(location.search).get("page");
if (page) {
  const heading = location.hash ? `?id=${location.hash.slice(1)}` : "";
  history.replaceState(null, "", `${location.pathname}#/${page}${heading}`);
} else if (!location.hash) {
  history.replaceState(null, "", "#/README");
}

// moved.txt has a line "OLD NEW" or "OLD NEW#HEADING" for each page that was renamed or merged into another.
const moved = fetch("moved.txt")
  .then((response) => response.text())
  .catch(() => "")
  .then((text) => new Map(text.split("\n").map((line) => line.trim().split(/\s+/))));

async function followMove() {
  const pages = await moved;
  const [, name, query] = location.hash.match(/^#\/([\w/-]+)(?:\.md)?(\?.*)?$/) ?? [];
  const [to, heading] = pages.get(name)?.split("#") ?? [];
  if (to) location.replace(`#/${to}${heading ? `?id=${heading}` : (query ?? "")}`);
}
addEventListener("hashchange", followMove);
followMove();

// fixLinks leads the links to other files than pages to those files, and the links that leave the manual to the repository.
function fixLinks(markdown) {
  return markdown
    .replace(/\]\((?:\.\.\/){2,}/g, `](${repository}`)
    .replace(/\]\(([\w-]+\.json)\)/g, "]($1 ':ignore')");
}

function addTools() {
  const tools = document.querySelector("#tools").content.firstElementChild;
  document.querySelector(".app-name").after(tools);
  attachSearch(tools.querySelector("[role=search]"));
  // Only an agent has a console, and it serves the manual at this path.
  tools.querySelector(".console").hidden = location.pathname !== "/docs/";
}

// The theme nests two buttons, which screen readers cannot tell apart. The outer one handles clicks.
function simplifyToggle() {
  const inner = document.querySelector(".sidebar-toggle-button");
  inner.removeAttribute("tabindex");
  inner.setAttribute("aria-hidden", "true");
  inner.parentElement.tabIndex = 0;
  inner.parentElement.setAttribute("aria-label", "Navigation and search");
}

function finishPage() {
  document.title = `${document.querySelector("#main h1")?.textContent} - Steppe manual`;
  // The navigation is longer than a screen.
  const sidebar = document.querySelector(".sidebar");
  const current = sidebar.querySelector(".sidebar-nav li.active > a")?.getBoundingClientRect();
  if (current && (current.top < 0 || current.bottom > innerHeight)) sidebar.scrollTop += current.top - innerHeight / 3;
  for (const table of document.querySelectorAll("#main table")) {
    if (table.scrollWidth > table.clientWidth) table.tabIndex = 0; // so that the keyboard can scroll it
  }
}

window.$docsify = {
  name: "Steppe manual",
  nameLink: "#/README",
  loadSidebar: "navigation.md",
  alias: { ".*/navigation.md": "/navigation.md" },
  subMaxLevel: 2,
  relativePath: true,
  auto2top: true,
  noEmoji: true, // they are pictures on another site
  executeScript: false,
  routes: {
    // An address such as #/../v1/... must not show a task's file as a page of the agent.
    "(?!/([\\w-]+/)?[\\w-]*$).*": missing,
  },
  plugins: [
    (hook, site) => {
      hook.mounted(addTools);
      hook.mounted(simplifyToggle);
      hook.doneEach(finishPage);
      hook.beforeEach((markdown) => fixLinks(markdown));
      hook.afterEach((html) => (site.route.response?.ok === false ? site.compiler.compile(missing) : html));
    },
  ],
};
