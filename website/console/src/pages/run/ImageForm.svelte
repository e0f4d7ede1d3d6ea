<!-- @component The options of steppe run as a form. -->
<script lang="ts">
  import Card from '../../ui/Card.svelte';
  import Field from '../../ui/Field.svelte';
  import type { ImageDraft } from './draft.svelte';

  let { draft = $bindable() }: { draft: ImageDraft } = $props();
  const plain = { spellcheck: false, autocapitalize: 'off' } as const;
</script>

<Card>
  <Field label="Image"><input placeholder="nginx:1.27" {...plain} bind:value={draft.image} /></Field>
  <div class="columns">
    <Field label="Name" hint="An app of that name is replaced.">
      <input placeholder="After the image" {...plain} bind:value={draft.name} />
    </Field>
    <Field label="Instances"><input type="number" min="1" bind:value={draft.count} /></Field>
    <Field label="Host name" hint="Every node serves it, also with HTTPS.">
      <input placeholder="shop.example.com" {...plain} bind:value={draft.domains} />
    </Field>
    <Field label="Its port in the container" hint="Needed if the image declares none.">
      <input type="number" min="1" max="65535" placeholder="That of the image" bind:value={draft.domainPort} />
    </Field>
  </div>
  <Field label="Published ports" hint="The machine's port, then the container's. Separate several with commas.">
    <input placeholder="8080:80" {...plain} bind:value={draft.ports} />
  </Field>
  <Field label="Environment" hint="One NAME=value on each line. Whoever may see the app can read them.">
    <textarea rows="3" {...plain} bind:value={draft.env}></textarea>
  </Field>
  <Field label="Secrets" hint="Written in the same way, and stored encrypted.">
    <textarea rows="2" autocomplete="off" {...plain} bind:value={draft.secrets}></textarea>
  </Field>
  <details>
    <summary>More options</summary>
    <div class="stack options">
      <Field label="Command"><input placeholder="That of the image" {...plain} bind:value={draft.command} /></Field>
      <Field label="Before each release" hint="A command such as a migration. If it fails, nothing changes.">
        <input {...plain} bind:value={draft.release} />
      </Field>
      <Field label="Memory limit"><input placeholder="512m" {...plain} bind:value={draft.memory} /></Field>
      <Field
        label="Volumes"
        hint="One on each line. A volume is made on first use, and outlives the app. Each VOLUME of the image gets one too."
      >
        <textarea rows="2" placeholder="data:/var/lib/data" {...plain} bind:value={draft.volumes}></textarea>
      </Field>
      <Field label="Run it once, and do not restart it" inline><input type="checkbox" bind:checked={draft.once} /></Field>
    </div>
  </details>
</Card>

<style>
  .columns {
    --column: 200px;
  }

  .options {
    margin-top: var(--s3);
  }
</style>
