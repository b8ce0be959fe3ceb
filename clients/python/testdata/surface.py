# SPDX-License-Identifier: Apache-2.0
"""Lists what programs can use of the module whose source comes on standard input, a line each."""

import ast
import sys


def public(name):
    return not name.startswith("_") or name == "__init__"


def parameters(args):
    """The names that callers use, with their defaults."""
    plain = args.posonlyargs + args.args
    defaults = [None] * (len(plain) - len(args.defaults)) + args.defaults
    out = list(zip(plain, defaults))
    if args.vararg:
        out.append((ast.arg("*" + args.vararg.arg), None))
    elif args.kwonlyargs:
        out.append((ast.arg("*"), None))
    out += zip(args.kwonlyargs, args.kw_defaults)
    return ", ".join(a.arg + ("=" + ast.unparse(d) if d else "") for a, d in out)


def members(node):
    """The definitions of a class, with those that it inherits from private classes and does not override."""
    inherited = [m for b in map(ast.unparse, node.bases) if b in PRIVATE for m in members(PRIVATE[b])]
    own = {getattr(m, "name", None) for m in node.body}
    return node.body + [m for m in inherited if getattr(m, "name", None) not in own]


def show(body, within=""):
    for node in body:
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and public(node.name):
            yields = any(isinstance(part, ast.Yield) for part in ast.walk(node))  # its caller does not await it
            kind = "async def" if isinstance(node, ast.AsyncFunctionDef) and not yields else "def"
            print(f"{kind} {within}{node.name}({parameters(node.args)})")
        elif isinstance(node, ast.ClassDef) and public(node.name):
            print(f"class {node.name}({', '.join(ast.unparse(b) for b in node.bases)})")
            show(members(node), node.name + ".")
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            if isinstance(target, ast.Name) and public(target.id):
                print(f"{within}{target.id}" + (" = " + ast.unparse(node.value) if node.value else ""))


MODULE = ast.parse(sys.stdin.read()).body
PRIVATE = {node.name: node for node in MODULE if isinstance(node, ast.ClassDef) and not public(node.name)}
show(MODULE)
