"""One sample a language. ``secret``, in any case, marks what must not be quoted; ``SHOWN`` marks what must be."""

PYTHON = '''# Copyright 2020 SECRET
"""SHOWN module."""
lazy import json
#: SHOWN limit
LIMIT = SECRET
type Pair[T] = SECRET
"""SHOWN alias"""
@route(lambda: SECRET)
def sort[T = int](SHOWN, key=lambda x: SECRET, b=1):
    """SHOWN doc"""
    x = t"{SECRET}" f"{a["SECRET"]}"
    "SECRET"
    try: pass
    except A, B: SECRET
    #: SECRET
AFTER = 1
def text(a=[SECRET for x in y]):
    f"""{SECRET}"""
class TestClient: "SHOWN client"
class App:
    def test_request(self, SHOWN): return SECRET
    def _secret(self): "SECRET"
class TestSecret:
    def test_it(self): pass
def test_secret(): "SECRET"
'''
RUST = """// SECRET licence
//! SHOWN crate
/// SHOWN options
#[derive(Debug)]
pub struct Options { pub SHOWN: u8,
    /// SECRET
    secret: u8,
    /// SHOWN size
    #[arg(value_parser = |s| SECRET)]
    pub size: [u8; { SECRET }],
    pub(crate) secret2: u8,
}
pub struct Id(pub u8, Secret);
pub enum Mode { SHOWN, Slow = SECRET }
/// SHOWN limit
// SECRET
pub const LIMIT: u8 = SECRET;
impl<T> Options<T> {
    /** SHOWN new */
    pub fn new() -> Self /* SECRET */ {
        //! SECRET
        /// SECRET
        pub fn secret() {} }
    fn secret() {}
    #[doc(hidden)] pub fn secret2() {}
}
struct Secret;
impl Secret { pub fn new() {} }
pub trait Run { fn run(SHOWN: u8) { SECRET } }
/// SHOWN macro
#[macro_export]
macro_rules! make { (SECRET) => { pub fn secret() {} } }
#[cfg(test)] pub mod secret { pub fn it() {} }
mod hidden { pub fn secret() {} }
pub mod inner { pub fn open(SHOWN: u8) {} }
"""
GO = """// Copyright 2020 SECRET

// Package kettle is SHOWN.
package kettle

// Options are SHOWN.
type Options struct {
	Size int // SHOWN size
	secret int // SECRET
	Rows []struct{ secret int }
	// SHOWN name
	Name string
	Both, secret2 int
}
// SHOWN modes
const (
	Fast = SECRET
	secret = 1
)
var Hook = func() { SECRET }
// Run is SHOWN.
//go:linkname SECRET
func (o *Options[T]) Run(SHOWN int) { /* SECRET */ }
func (s secret) Run() {}
func TestSecret(t *testing.T) {}
type Runner interface { Run(SHOWN int); secret() }
"""
JAVA = """/** Copyright 2020 SECRET */
package a.b;
/** SHOWN class */
@Deprecated public class Kettle<T> {
  static { SECRET(); }
  /** SHOWN limit */
  public static final Runnable LIMIT = () -> SECRET, B = SECRET;
  /** SECRET */ private int secret;
  protected void secret() {}
  void secret2() {}
  @Test public void secret3() {}
  public Kettle(int SHOWN) { this(SECRET); }
  public enum Mode { /** SHOWN */ FAST(SECRET) { public void secret() {} }; public int speed() { return SECRET; } }
  public interface Hook { default void run(int SHOWN) { SECRET(); } private void secret() {} }
  public record Point(int SHOWN) { public Point { SECRET(); } }
}
class Secret { public void run() {} }
"""
JAVASCRIPT = """/** @license SECRET */
/** @typedef {object} Options SHOWN */
var app = exports = module.exports = {};
/** SHOWN use */
app.use = function use(a = () => SECRET) { SECRET };
/** @private */
app.secret = function () {};
/** SHOWN kettle */
function Kettle(SHOWN) { /** SECRET */ exports.secret = function () {} }
Kettle.prototype.boil = async SHOWN => SECRET;
exports.Kettle = Kettle;
/** SECRET */
function secret() {}
const local = (SHOWN) => <a>SECRET</a>, secret2 = 1;
module.exports = { pour: local, /** SHOWN */ size: SECRET, stop(SHOWN) { SECRET }, [SECRET()]() {} };
"""
TYPESCRIPT = """/** @module SHOWN */
/** SHOWN class */
@Component({ run: () => SECRET })
export class Kettle extends mix(class { secret() {} }) {
  static { SECRET }
  #secret = 1;
  /** SECRET */ private secret(): void {}
  /** SHOWN boil */
  @Check(() => SECRET)
  boil(@Inject(() => SECRET) a: A): void { SECRET }
  /** SHOWN pour */
  @Check(SECRET) pour = (SHOWN: number) => (b) => SECRET;
}
export interface Options { SHOWN: number;
  // SECRET
  /** SHOWN retry */
  retry?: { /** SHOWN count */ count: number };
  /** @internal */
  secret: 1 }
export enum Mode { Fast = SECRET }
export const table: SHOWN = { /** SECRET */ secret() {} };
export const { a = SECRET } = b;
export namespace Tools { export function open(SHOWN) {} function secret() {} }
function inner(SHOWN = `${SECRET}`) {}
export { inner as outer };
export default async function (SHOWN) { SECRET }
"""
DTS = """/** SHOWN open */
declare function open(a: string): void;
declare module "kettle" { class Kettle { private secret; boil(SHOWN): void } }
declare global { interface Window { SHOWN: 1 } }
"""
HEADER = r"""/* Copyright 2020 SECRET */
#ifdef __cplusplus
extern "C" {
#endif
/* SHOWN macro */
#define MAX(a, b) do { \
    int secret(void); } while (0)
/* SHOWN open */
K_API const char * K_CALL k_open(int a) K_NONNULL(1);
K_PUBLIC(char *) k_print(int SHOWN);
k_api k_inline int k_low(int SHOWN) k_nothrow;
K_API int (k_top) (int SHOWN);
K_EXPORT(1, int, k_version, (int SHOWN));
K_API int k_close OF((int a));
/* SHOWN below */

typedef struct { int size; /* SHOWN size */ } k_options;
#if 0
int secret(void); don't {
#endif
static inline int k_fast(int SHOWN) {
#if A
  if (a) {
#else
  if (b) {
#endif
  } c = '}'; s = "}" R"x(" })x"; n = 1'000; /* } */ // }
  /** SECRET */
#define SECRET 1
  int secret(void);
}
#ifdef __cplusplus
}
#endif
extern "C" K_MAIN(a) { int secret(void); }
struct K_ROW K_MAKE(a) { int secret(void); };
K_BEGIN_NAMESPACE
namespace kettle {
namespace detail { int secret(); }
/// SHOWN class
template <class T = int> class K_API Pot final : public Base<T> {
  Q_OBJECT
  int secret();
 public:
  explicit Pot(int SHOWN) noexcept : a{SECRET}, b(SECRET), c{[] { SECRET; }} { SECRET; }
  Pot(Secret&) = delete;
  bool operator==(Pot SHOWN) const try { SECRET; } catch (Secret) { SECRET; }
  void each(Call SHOWN = [secret] { SECRET; });
  int size{SECRET};
  int depth = SECRET;  ///< SHOWN depth
  enum class Mode : int { SHOWN, Slow = f<1, SECRET>() };
 private:
  /// SECRET
  struct Secret { int run(); };
#ifdef TESTING
 public:
#endif
  int secret2();
};
inline int Pot::secret() { return 1; }
/// SHOWN limit
const Limit limit(SECRET + 1);
/// SHOWN name
static const std::string name("SECRET");
}
"""
C = """/** SHOWN open */
int k_open(int new) { return SECRET; }
/* SECRET */
struct row *k_row(int SHOWN) { int secret(void); }
/** SECRET */
static int secret(void) { return 1; }
static int secret2(void);
int secret2(void) { return 1; }
struct secret { int a; };
int table[] = { SECRET };
TEST(Secret, Runs) { SECRET; }
"""
CSHARP = """namespace A.B;
#if NET
/// <summary>SHOWN client.</summary>
[Obsolete("SHOWN")]
public class Client<T>(int port = 1) : Base("SECRET"), I where T : new() {
    #region SECRET
    /// SHOWN size.
    public int Size { get; private set; } = SECRET;
    #endregion
    public const string Name = "SECRET", Other = "SECRET";
    [Query("SECRET")]
    // SECRET
    public event Handler Changed;
    public Client(int a) : base(SECRET) { SECRET(); }
    public int Send(string to = "x") => SECRET;
    public int this[int i] => SECRET;
    public static int operator +(A a, A b) { return SECRET; }
    /// SECRET
    int Secret() { }
    public enum Mode { Fast = SECRET, Slow }
    public interface I { void Run(); private void Secret() { } }
}
#else
internal class Secret { public int A; }
#endif
"""

KOTLIN = """package a
import b.C

/** SHOWN client. */
@Ann("SECRET")
class Client(val port: Int = 1, private val b: Int) : Base("SECRET"), I by SECRET {
    /** SHOWN size. */
    val size: Int get() = SECRET
    val name by lazy { SECRET }
    constructor(a: Int) : this(SECRET) { SECRET() }
    fun String.send(to: F = { SECRET }): Int = SECRET
    internal fun secret() { }
    companion object {
        const val NAME = "SECRET"
    }
}
enum class Mode private constructor(secret: Int) {
    Fast(SECRET),
    Slow { fun secret() = 1 }
}
typealias N = Int
"""

PHP = """<?php
namespace A;
/** SHOWN client. */
#[Route("SECRET")]
class Client extends Base {
    const NAME = 'SECRET';
    public int $size = SECRET;
    public function __construct(int $a, private int $b = 1) { SECRET(); }
    /** SECRET */
    PRIVATE function secret() { }
    function send($to = 'x'): int { return SECRET; }
}
enum Mode: string { case Fast = 'SECRET'; }
if (!function_exists('run')) {
    function run() { SECRET(); }
}
"""

RUBY = """# frozen_string_literal: true
module A
  # SHOWN client.
  class Client < Struct.new(:SECRET)
    # SHOWN name.
    NAME = "SECRET"
    attr_reader :size, :port
    def send(to = "x", by: -> { SECRET }) # SECRET
      # SECRET
      SECRET
    end
    def self.open = SECRET
    class << self
      def run; SECRET; end
    end
    def secret4 # :nodoc:
    end
    # @api private
    def secret5; end
    # def old
    #   SECRET
    # end
    def stop; end
    # SHOWN text.
    #--
    # SECRET
    def text = <<~TEXT
      SECRET
    TEXT
    private def secret1; end
    def secret2; end
    private :secret2
    private
    def secret3; end
  end
end
"""

SWIFT = """/// SHOWN client.
@available(*, message: "SHOWN")
open class Client: Base {
    /** SHOWN size. */
    public private(set) var size: Int = SECRET
    public var name: Int { SECRET }
    public var seen: Int { didSet { SECRET } }
    public init(a: Int = 1) { SECRET() }
    #if os(iOS)
    public func send(to: F = { SECRET }) -> Int { SECRET }
    #endif
    public subscript(i: Int) -> Int { SECRET }
    func secret() { }
}
public enum Mode: String { case fast = "SECRET", slow }
public protocol P { var a: Int { get }
    func run() }
public extension Client { func close() { SECRET } }
public typealias N = Int
struct Secret { }
extension Secret { public func run() { } }
@_spi(A) public func secret() { }
"""

SAMPLES = {
    "a.py": PYTHON,
    "a.rs": RUST,
    "a.go": GO,
    "A.java": JAVA,
    "a.cjs": JAVASCRIPT,
    "a.ts": TYPESCRIPT,
    "a.d.ts": DTS,
    "a.h": HEADER,
    "a.c": C,
    "a.tsx": "/** SHOWN */\nexport const Button = ({ icon = <Secret /> }: Props) => <b>SECRET</b>;\n",
    "a.cpp": (
        "namespace { int secret() {} }\nnamespace pot { int boil(int SHOWN) { SECRET; }\nPot::Pot() : a(SECRET) {} }\n"
    ),
    "a.cs": CSHARP,
    "a.kt": KOTLIN,
    "a.php": PHP,
    "a.rb": RUBY,
    "a.swift": SWIFT,
}
