<!--
@component
A button that changes the cluster. With children it first shows them in a dialog, as a question or a form. It reports
the outcome, and has the page read everything again. What was typed holds the page until it is saved or cancelled.
-->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte';
  import { messageOf } from '../api/client';
  import { refreshAll } from '../lib/live.svelte';
  import { router } from '../lib/router.svelte';
  import { toasts } from '../lib/toasts.svelte';
  import { hold } from '../lib/unsaved';
  import Button, { type Look } from './Button.svelte';
  import Dialog from './Dialog.svelte';
  import Notice from './Notice.svelte';

  interface Props extends Look {
    /** run makes the change, and may return the message that says so. */
    run: (cancelled: AbortSignal) => Promise<string | undefined>;
    /** attended is for work that needs this page, such as an upload. Its run ends with the signal; any other goes on. */
    attended?: boolean;
    /** title and confirm are the dialog's heading and button. Both default to the label. */
    title?: string;
    confirm?: string;
    large?: boolean;
    /** ready is false while the dialog cannot be confirmed. */
    ready?: boolean;
    /** opens is the value of the parameter "do" with which an address opens the dialog. */
    opens?: string;
    onopen?: () => void;
    onclose?: () => void;
    children?: Snippet;
  }

  let { run, attended, title, confirm, large, ready = true, opens, onopen, onclose, children, ...look }: Props = $props();
  let open = $state(false);
  let working = $state(false);
  let problem = $state('');
  let typed = $state(false);
  let blocked = $state(false);
  let openedAt = 0;
  let work: AbortController | undefined;
  const goesOn = $derived(working && !attended);

  $effect(() => {
    if (open && typed) {
      return hold({ onblocked: () => (blocked = true), freezes: attended ? 0 : openedAt });
    }
  });

  $effect(() => {
    if (working && attended) {
      return hold();
    }
  });

  $effect(() => {
    if (children && router.param('do') === opens) {
      router.setParams({ do: '' });
      untrack(press);
    }
  });

  function press(): void {
    if (!children) {
      void perform();
      return;
    }
    if (working) {
      return;
    }
    [problem, typed, blocked, openedAt] = ['', false, false, performance.now()];
    onopen?.();
    open = true;
  }

  function close(): void {
    open = false;
    onclose?.();
  }

  function cancel(): void {
    if (attended) {
      work?.abort();
    }
    close();
    refreshAll();
  }

  async function perform(event?: SubmitEvent): Promise<void> {
    event?.preventDefault();
    if (working) {
      return;
    }
    [working, problem, blocked, work] = [true, '', false, new AbortController()];
    try {
      const message = await run(work.signal);
      close();
      if (message) {
        toasts.done(message);
      }
    } catch (error) {
      problem = messageOf(error);
      if (work.signal.aborted) {
        toasts.warn('That is cancelled. If its upload and build were over already, it goes on under Releases or Operations.');
      } else if (!open) {
        toasts.failed(problem);
      }
    }
    working = false;
    refreshAll();
  }
</script>

<span data-write><Button {...look} working={working && !open} onclick={press} /></span>

{#if open}
  <Dialog title={title ?? look.label} {large} onclose={cancel}>
    <form class="stack" onsubmit={perform} oninput={() => (typed = true)}>
      {@render children?.()}
      {#if problem}
        <Notice tone="bad" alert>{problem}</Notice>
      {/if}
      {#if blocked}<Notice tone="warn" alert>To leave this page, first finish or cancel this.</Notice>{/if}
      <div class="row buttons">
        <Button label={goesOn ? 'Close, and let it go on' : 'Cancel'} onclick={cancel} />
        <Button
          label={confirm ?? look.label}
          kind={look.kind === 'danger' ? 'danger' : 'primary'}
          submit
          {working}
          disabled={!ready}
        />
      </div>
    </form>
  </Dialog>
{/if}

<style>
  span {
    display: contents;
  }

  .buttons {
    justify-content: end;
  }
</style>
