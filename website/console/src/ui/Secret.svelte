<!-- @component A secret that has just been made, and that cannot be read again. -->
<script lang="ts">
  import { hold } from '../lib/unsaved';
  import Button from './Button.svelte';
  import Code from './Code.svelte';
  import Dialog from './Dialog.svelte';
  import Field from './Field.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    title: string;
    text: string;
    hint: string;
    /** vital is for a secret that cannot be replaced. The dialog then comes back until the viewer has stored it. */
    vital?: boolean;
    onclose: () => void;
  }

  let { title, text, hint, vital, onclose }: Props = $props();
  let stored = $state(false);
  let attempts = $state(0);
  const mayClose = $derived(stored || !vital);
  let blocked = $state(false);

  $effect(() => {
    if (!stored) {
      return hold(vital ? {} : { onblocked: () => (blocked = true) }); // a vital one stands above all pages
    }
  });
</script>

{#key attempts}
  <Dialog {title} onclose={() => (mayClose ? onclose() : attempts++)}>
    <div class="stack">
      <p>Copy it now: it is shown only this once.</p>
      <Code {text} />
      <p class="muted">{hint}</p>
      {#if vital}<Field label="I have stored it" inline><input type="checkbox" bind:checked={stored} /></Field>{/if}
      {#if blocked}<Notice tone="warn" alert>To leave this page, first copy it, and press Done.</Notice>{/if}
      <Button label="Done" disabled={!mayClose} kind="primary" onclick={onclose} />
    </div>
  </Dialog>
{/key}
