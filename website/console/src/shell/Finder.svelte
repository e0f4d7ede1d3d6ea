<!-- @component Jumps to a view, an app or a node by its name, or to the form of an action. -->
<script lang="ts">
  import { Boxes, HardDrive, Layers, Zap } from 'lucide';
  import { matcher } from '../lib/format';
  import { links } from '../lib/links';
  import { appRows, nodeRows } from '../lib/lists';
  import { router } from '../lib/router.svelte';
  import Dialog from '../ui/Dialog.svelte';
  import Icon from '../ui/Icon.svelte';
  import { actionsFor, type Subject } from './actions';
  import { sections } from './sections';

  let { onclose }: { onclose: () => void } = $props();
  let search = $state('');
  let selected = $state(0);
  const mostShown = 9;
  const id = $props.id();
  const apps = appRows();
  const nodes = nodeRows();

  // The app whose page is open comes first.
  const subjects = $derived.by((): Subject[] => {
    const all = (apps.data ?? []).map((app) => ({
      label: app.Name,
      note: app.Namespace,
      href: links.app(app.Namespace, app.Name),
      app,
    }));
    const open = all.filter(({ href }) => `${router.path}/`.startsWith(`${href}/`));
    return [...new Map([...open, ...all].map((subject) => [subject.href, subject])).values()];
  });
  // Several apps may share a database.
  const parts = $derived(
    new Map(
      (apps.data ?? []).flatMap(({ Namespace, Name, Jobs, Databases }) =>
        [...(Jobs ?? []), ...(Databases ?? [])]
          .filter((job) => job !== Name)
          .map((job) => [links.job(Namespace, job), { label: job, note: `part of ${Name}` }]),
      ),
    ),
  );
  const targets = $derived([
    ...subjects.map((subject) => ({ ...subject, icon: Boxes })),
    ...[...parts].map(([href, part]) => ({ ...part, href, icon: Layers })),
    ...(nodes.data ?? []).map((node) => ({ label: node.Name, note: node.Address, icon: HardDrive, href: links.node(node.ID) })),
    ...sections().map((section) => ({ label: section.label, note: '', icon: section.icon, href: `/ui/${section.id}` })),
  ]);
  const found = $derived.by(() => {
    const matches = matcher(search);
    const names = targets
      .filter((target) => matches([target.label, target.note]))
      .sort((a, b) => (search ? a.label.length - b.label.length : 0));
    const actions = actionsFor(search, subjects, mostShown).map((action) => ({ ...action, icon: Zap }));
    const room = mostShown - Math.min(actions.length, 3);
    return [...names.slice(0, room), ...actions].slice(0, mostShown);
  });

  function onkeydown(event: KeyboardEvent): void {
    const target = found[selected];
    if (event.key === 'ArrowDown' || event.key === 'ArrowUp') {
      event.preventDefault();
      selected = (selected + (event.key === 'ArrowDown' ? 1 : found.length - 1)) % Math.max(1, found.length);
    } else if (event.key === 'Enter' && target) {
      event.preventDefault();
      router.go(target.href);
      onclose();
    }
  }
</script>

<Dialog title="Search" {onclose}>
  <div class="stack tight">
    <input
      role="combobox"
      aria-label="Name or action"
      aria-expanded="true"
      aria-controls={id}
      aria-activedescendant={found[selected] && `${id}-${selected}`}
      placeholder="A name, or an action such as “restart web”"
      spellcheck="false"
      bind:value={search}
      oninput={() => (selected = 0)}
      {onkeydown}
    />
    <div role="listbox" aria-label="Matches" {id}>
      {#each found as target, i (target.href)}
        <a role="option" id="{id}-{i}" aria-selected={i === selected} tabindex="-1" href={target.href} onclick={onclose}>
          <Icon icon={target.icon} />
          <span class="grow truncate">{target.label}</span>
          <span class="small muted">{target.note}</span>
        </a>
      {/each}
    </div>
    {#if found.length === 0}<p class="muted">Nothing has that name.</p>{/if}
  </div>
</Dialog>

<style>
  a {
    display: flex;
    align-items: center;
    gap: var(--s3);
    padding: var(--s2);
    border-radius: var(--radius-small);
    color: var(--text);
    text-decoration: none;
  }

  a:hover,
  a[aria-selected='true'] {
    background: var(--sunken);
  }
</style>
