<script lang="ts">
  import { BookOpen, ChevronDown, ChevronRight, LogIn, LogOut, Moon, Search, Sun } from 'lucide';
  import { token } from '../api/client';
  import { links } from '../lib/links';
  import { allAlerts } from '../lib/lists';
  import { live } from '../lib/live.svelte';
  import { query } from '../lib/query.svelte';
  import { session } from '../lib/session.svelte';
  import { theme } from '../lib/theme.svelte';
  import Button from '../ui/Button.svelte';
  import Icon from '../ui/Icon.svelte';
  import Status from '../ui/Status.svelte';
  import Time from '../ui/Time.svelte';
  import Logo from './Logo.svelte';
  import RegionChoice from './RegionChoice.svelte';
  import { sections, type Section } from './sections';

  let { open, section, onfind }: { open: boolean; section: string; onfind: () => void } = $props();
  const all = $derived(sections());
  const inCluster = $derived(all.some((entry) => entry.group && entry.id === section));
  let unfolded = $derived(inCluster);
  const alerts = allAlerts();
  const firing = $derived(alerts.stale ? [] : (alerts.data ?? []).filter((alert) => !alert.SilencedUntil));
  const regions = query<string[]>(() => '/v1/regions', { minor: true });
  const who = $derived(session.permissions);
  const states = {
    live: { word: 'Live', tone: 'good' },
    connecting: { word: 'Connecting', tone: 'neutral' },
    lost: { word: 'Offline', tone: 'warn' },
  } as const;
</script>

{#snippet list(entries: Section[])}
  {#each entries as entry, i (entry.id)}
    {#if entry.group && entry.group !== entries[i - 1]?.group}
      <p class="small muted">{entry.group}</p>
    {/if}
    <a href="/ui/{entry.id}" aria-current={entry.id === section ? 'page' : undefined}>
      <Icon icon={entry.icon} />
      <span class="grow">{entry.label}</span>
      {#if entry.id === 'alerts' && firing.length > 0}
        <Status
          word={String(firing.length)}
          tone={firing.some((alert) => alert.Severity === 'critical') ? 'bad' : 'warn'}
          plain
        />
      {/if}
    </a>
  {/each}
{/snippet}

<aside class={{ open }}>
  <a class="logo" href="/ui/"><Logo /></a>
  {#if regions.data && regions.data.length > 1}<RegionChoice names={regions.data} />{/if}
  <button class="find muted" type="button" onclick={onfind}>
    <Icon icon={Search} /><span class="grow">Search…</span><kbd>Ctrl K</kbd>
  </button>
  <nav aria-label="Main">
    {@render list(all.filter((entry) => !entry.group))}
    <button type="button" aria-expanded={unfolded} onclick={() => (unfolded = !unfolded)}>
      <Icon icon={unfolded ? ChevronDown : ChevronRight} />Cluster
    </button>
    {#if unfolded}{@render list(all.filter((entry) => entry.group))}{/if}
  </nav>
  <div class="foot stack tight">
    <div class="small muted">
      {#if !who?.Enabled}
        Access control is off
      {:else if who.Anonymous}
        Not logged in
      {:else}
        <div class="truncate" title={who.Name}>Logged in as {who.Name || 'a token without a name'}</div>
        {#if who.ExpirationTime}Expires <Time at={who.ExpirationTime} />{/if}
      {/if}
    </div>
    <div class="row tools">
      <span class="grow"><Status {...states[live.state]} /></span>
      <Button label="Manual" icon={BookOpen} kind="quiet" small iconOnly href={links.manual()} />
      <Button
        label={theme.dark ? 'Light colours' : 'Dark colours'}
        icon={theme.dark ? Sun : Moon}
        kind="quiet"
        small
        iconOnly
        onclick={() => theme.toggle()}
      />
      {#if token()}
        <Button label="Log out" icon={LogOut} kind="quiet" small iconOnly onclick={() => session.logOut()} />
      {:else if who?.Enabled}
        <Button label="Log in" icon={LogIn} kind="quiet" small iconOnly onclick={() => (session.needsLogin = true)} />
      {/if}
    </div>
  </div>
</aside>

<style>
  aside {
    position: fixed;
    inset: 0 auto 0 0;
    z-index: 3;
    display: flex;
    flex-direction: column;
    gap: var(--s3);
    width: 224px;
    padding: var(--s4) var(--s3) var(--s3);
    border-right: 1px solid var(--line);
    background: var(--surface);
    overflow-y: auto;
  }

  .logo {
    padding: var(--s1) var(--s2);
    text-decoration: none;
  }

  .find,
  nav button,
  nav a {
    display: flex;
    flex: none;
    align-items: center;
    gap: 10px;
    height: 32px;
    padding: 0 var(--s2);
    border-radius: var(--radius-small);
  }

  .find {
    border: 1px solid var(--line);
    background: var(--page);
    color: var(--muted);
    text-align: start;
    cursor: pointer;
  }

  kbd {
    font-family: inherit;
    font-size: 11px;
  }

  nav {
    flex: 1;
  }

  nav p {
    padding: var(--s3) var(--s2) var(--s1);
  }

  nav button,
  nav a {
    height: 30px;
    color: var(--text);
    font-weight: 500;
    text-decoration: none;
  }

  nav a:not([aria-current]) :global(svg) {
    color: var(--muted);
  }

  nav button {
    width: 100%;
    margin-top: var(--s2);
    border: 0;
    background: none;
    cursor: pointer;
  }

  nav button:hover,
  nav a:hover {
    background: var(--sunken);
  }

  nav a[aria-current] {
    background: var(--accent-soft);
    color: var(--accent);
  }

  .foot {
    padding: var(--s3) 0 0 var(--s2);
    border-top: 1px solid var(--line);
  }

  .tools {
    gap: 0;
  }

  @media (max-width: 860px) {
    aside {
      top: 52px;
      width: 100%;
    }

    aside:not(.open),
    .logo,
    .find {
      display: none;
    }

    nav button,
    nav a {
      height: 38px;
    }
  }
</style>
