// Signatures tell the types of parameters and results, with links: they are not listed once more below. Members follow their class
// without headings for each kind, so that the list of contents has names only.
import { Converter, PageEvent, ReflectionKind } from 'typedoc'
import { MarkdownTheme, MarkdownThemeContext } from 'typedoc-plugin-markdown'

class Context extends MarkdownThemeContext {
  partials = { ...this.partials, signatureReturns: () => '', inheritance: () => '', hierarchy: () => '' }
}

class Theme extends MarkdownTheme {
  getRenderContext(page) {
    return new Context(this, page, this.application.options)
  }
}

// redlock.d.ts ends with `export =`, which TypeDoc takes for the name of a class, and of a namespace that repeats the module.
function nameRedlock4({ project }) {
  const redlock = project.getChildByName('redlock')
  for (const repeat of redlock.getChildrenByKind(ReflectionKind.Namespace | ReflectionKind.Reference)) project.removeReflection(repeat)
  redlock.getChildByName(['export=']).name = 'Redlock4'
}

export function load(app) {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, nameRedlock4)
  app.renderer.defineTheme('short', Theme)
  app.renderer.on(PageEvent.END, (page) => {
    page.contents = page.contents
      .replace(/^# (telemetry|redlock)\n/, '# quorlock/$1\n')
      .replace(/^# (.+)/, '# Node: `$1`')
      .replace(/^#+ (Constructors|Properties|Methods|Call Signature)\n\n/gm, '')
      .replace(/^#+ (Implements|Throws)\n\n(- )?/gm, '$1 ')
      .replace(/^####/gm, '###')
  })
}
