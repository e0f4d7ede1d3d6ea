<!-- @component What surrounds every view: the navigation, the state of the connection, and the keys. -->
<script lang="ts">
  import { Menu, Search } from 'lucide';
  import { onMount } from 'svelte';
  import { messageOf } from '../api/client';
  import { links } from '../lib/links';
  import { alertList, shareAlerts } from '../lib/lists';
  import { live } from '../lib/live.svelte';
  import { router } from '../lib/router.svelte';
  import Overview from '../pages/overview/Overview.svelte';
  import Button from '../ui/Button.svelte';
  import Notice from '../ui/Notice.svelte';
  import Finder from './Finder.svelte';
  import Logo from './Logo.svelte';
  import Sidebar from './Sidebar.svelte';
  import type { View } from './views';

  shareAlerts(alertList());

  let menuOpen = $state(false);
  let finding = $state(false);
  let main = $state<HTMLElement>();
  let otherViews = $state.raw<typeof import('./views')>();
  let loadFailed = $state(false);
  let viewStarted = $state(false);
  const overview: View = { section: '', key: 'overview', component: Overview as View['component'], props: {} };
  const isOverview = $derived(router.segments.length === 0);
  const view = $derived(isOverview ? overview : otherViews?.viewOf(router.segments, router.param('namespace')));
  const path = $derived(router.path);
  const key = $derived(view?.key);

  // The navigation is built while the agent answers the view's first requests.
  onMount(() => (viewStarted = true));

  // The other views are most of the code. They load once the overview is drawn, and not only when they are wanted,
  // because the agent may be away by then.
  $effect(() => {
    const load = () =>
      import('./views').then(
        (module) => (otherViews = module),
        () => (loadFailed = true),
      );
    const timer = setTimeout(load, isOverview ? 1000 : 0);
    return () => clearTimeout(timer);
  });

  $effect(() => {
    void path;
    menuOpen = false;
  });

  // After a link is followed, the keyboard and screen readers go on in the new view.
  $effect(() => {
    void key;
    main?.focus({ preventScroll: true });
  });

  function onkeydown(event: KeyboardEvent): void {
    const typing = event.target instanceof Element && event.target.closest('input, textarea, select, [contenteditable], dialog');
    const control = event.ctrlKey || event.metaKey;
    if (event.key === 'Escape') {
      menuOpen = false;
    }
    if (typing || event.altKey || !(control ? event.key === 'k' : event.key === '/')) {
      return;
    }
    event.preventDefault();
    const search = control ? null : document.querySelector<HTMLElement>('[data-search]');
    search?.focus();
    finding = !search;
  }
</script>

<svelte:window {onkeydown} />

<header>
  <Button label="Menu" icon={Menu} kind="quiet" iconOnly pressed={menuOpen} onclick={() => (menuOpen = !menuOpen)} />
  <a class="grow" href="/ui/"><Logo /></a>
  <Button label="Search" icon={Search} kind="quiet" iconOnly onclick={() => (finding = true)} />
</header>

{#if viewStarted}
  <Sidebar open={menuOpen} section={view?.section ?? router.segments[0] ?? ''} onfind={() => (finding = true)} />
{/if}

<main tabindex="-1" bind:this={main}>
  {#if live.state === 'lost'}
    <div class="lost">
      <Notice
        tone="warn"
        title="{live.leaderless ? 'No leader' : 'Not connected'}: what you see is from {new Date(
          live.heard,
        ).toLocaleTimeString()}"
        alert
      >
        {#if live.leaderless}
          <p>
            Too many servers are down, or this machine is cut off from them. Tasks keep running, but nothing can change. See <a
              href={links.manual('recover')}
            >
              Get it back
            </a>.
          </p>
        {:else}
          {live.problem} This page reconnects by itself.
        {/if}
      </Notice>
    </div>
  {/if}
  <div class={{ outdated: live.state === 'lost' }}>
    {#key key}
      <svelte:boundary onerror={(error) => reportError(error)}>
        {#if isOverview && otherViews}<otherViews.HoldBanner />{/if}
        {#if view}
          <view.component {...view.props} />
        {:else if loadFailed}
          <Notice tone="bad" title="Could not load this view" alert>
            The agent was away, or has been upgraded.
            {#snippet actions()}<Button label="Reload" onclick={() => location.reload()} />{/snippet}
          </Notice>
        {:else}
          <p class="unseen" aria-busy="true">Loading</p>
        {/if}
        {#snippet failed(error, reset)}
          <Notice tone="bad" title="The console could not draw this view" alert>
            {messageOf(error)}
            {#snippet actions()}<Button label="Try again" onclick={reset} />{/snippet}
          </Notice>
        {/snippet}
      </svelte:boundary>
    {/key}
  </div>
</main>

{#if finding}
  <Finder onclose={() => (finding = false)} />
{/if}

<style>
  header {
    position: sticky;
    top: 0;
    z-index: 4;
    display: none;
    align-items: center;
    gap: var(--s2);
    height: 52px;
    padding: 0 var(--s2);
    border-bottom: 1px solid var(--line);
    background: var(--surface);
  }

  main {
    --top: 0px;
    margin-left: 224px;
    padding: var(--s5) max(var(--s6), (100% - 224px - 1440px) / 2) var(--s6);
    outline: none;
  }

  .lost {
    position: sticky;
    top: calc(var(--top) + var(--s2));
    z-index: 2;
    margin-bottom: var(--s4);
  }

  .outdated {
    opacity: 0.55;
    filter: grayscale(1);
  }

  @media (max-width: 860px) {
    header {
      display: flex;
    }

    main {
      --top: 52px;
      margin: 0;
      padding: var(--s4) var(--s3) var(--s6);
    }
  }
</style>
